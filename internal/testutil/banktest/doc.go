// Package banktest runs the README's transfer in the tests of the Go libraries. The tests of one
// binary take turns on one installation of package rig. Alice's account is in bank_a, and Bob's in
// bank_b. A test pays from one to the other, and then compares the balances.
//
//	func TestMain(m *testing.M) { testmain.Run(m, banktest.Servers()...) }
//
//	w := banktest.New(t) // or NewWithMaria
//	err := w.Client.InTx(t.Context(), w.Transfer)
//	w.Want(70, 130)
package banktest
