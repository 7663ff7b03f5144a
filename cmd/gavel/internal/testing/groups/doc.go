// Package groups tests group transactions at real servers: their serial order under contention,
// kills of every party at every step, and the field group of ExecuteTransaction.
package groups
