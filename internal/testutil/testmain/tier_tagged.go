//go:build integration || soak

package testmain

// Quick is false: the tests were built with the tag integration or soak.
const Quick = false
