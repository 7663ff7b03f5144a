// Package fleet tests replicas as processes: the manual's steps for a copy of production, and a
// rolling upgrade from the previous release.
package fleet
