//go:build !integration && !soak

package testmain

// Quick reports whether the tests were built without the tags integration and soak. Tests that
// have several sizes use the smallest one then.
const Quick = true
