//go:build soak

package text_test

import "testing"

func TestPasswordInAnyFormIsPrintedNowhere(t *testing.T) { checkPlants(t, plants(t)) }
