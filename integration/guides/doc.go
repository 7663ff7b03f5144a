// Package guides runs the code and the steps of the pages in docs/guides, and of the clients'
// pages in docs/reference. It also follows the tutorials, and runs the programs in examples.
//
// # Quotations
//
// The tests and the programs in testdata hold no copy of a guide's code. They quote it:
//
//	{{go.md: remote.Dial}}           the one block of that page that contains these words
//	{{locks.md span: gavel lock ls}} the same for code within a sentence
//
// A quotation that fills a comment line replaces that line. The program around it supplies what the
// guide leaves to the reader, such as imports and pools. A test replaces only addresses, paths,
// resource names, short timeouts and ellipses in the quoted code.
//
// TestEveryBlockIsQuoted fails for a block without a quotation. To test a new block, quote it in a
// step of its language's program, and add the step with its effect on the data to that language's
// test. exemptions_test.go lists the blocks that this package does not run.
//
// The gate runs the first program of each guide, and the guides for Go and for operators. The other
// steps in Python, TypeScript and Java have the tag soak.
//
// # Set-up
//
// Most steps run against gavel dev, after its grant of the application's role to the coordinator
// has been revoked. Steps that need a settings file or other servers run after gavel init. The
// examples run in an installation of package rig.
package guides
