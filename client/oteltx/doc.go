// Package oteltx records transactions as OpenTelemetry spans:
//
//	c := client.New(conn, oteltx.Trace(provider))
//
// Each InTx creates a child of the span in its context, with these spans below it:
//
//	gavel transaction                  the function's own spans, such as pgx's, are children
//	├─ gavel prepare bank_a            PREPARE TRANSACTION
//	├─ gavel prepare bank_b
//	└─ gavel decide                    until the outcome is known
//
// A transaction at one database has "gavel commit bank_a" instead. If the coordinator and its
// sidecars export spans, they add the log sync and the end of each branch to the same trace. They
// receive the trace in the W3C traceparent header, which package client/remote sends with each
// call.
//
// The attributes are the transaction's id and label, resources, outcomes and error codes. SQL,
// arguments and database messages are not exported, because they may contain application data.
package oteltx
