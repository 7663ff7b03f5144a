//go:build integration || soak

package isolation_test

import (
	"log"
	"os"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// random chooses accounts, amounts and operations.
var random = testmain.NewRand()

func TestMain(m *testing.M) {
	if os.Getenv(applicationVariable) != "" {
		os.Exit(runApplication())
	}
	if os.Getenv(appenderVariable) != "" {
		log.Fatal(runAppender())
	}
	testmain.Run(m, rig.Share(), testmain.Setup(closeIdleRigsAtEnd))
}
