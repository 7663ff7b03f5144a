// Package system tests whole installations in the situations that operators meet: two logs at the
// same databases, failovers and copied volumes, lost grants and rotated passwords, poolers and
// standbys, and bad input. `gavel init` sets up each installation (package rig).
//
// The tests run in parallel and share servers, unless they stop or reconfigure one.
package system
