// Package gaveltest runs a coordinator within a unit test's process: no installation, no port, and
// nothing remains after the test.
//
//	func TestOrder(t *testing.T) {
//		g := gaveltest.New(t, gaveltest.KV("orders"), gaveltest.KV("stock"))
//		shop := NewShop(client.New(g), g.Store("orders"), g.Store("stock"))
//
//		g.FailNext(gaveltest.Prepare, "orders")
//		if err := shop.Order(t.Context(), "apples", 3); err == nil {
//			t.Error("ordered, though orders voted no")
//		}
//		g.Settle()
//		// … and check that stock is unchanged.
//	}
//
// A [KV] resource is a key-value store on disk, in the test's directory; [Of] takes any other
// participant.Resource, such as the adapter for a test database. The coordinator is the real one
// with its log on an in-memory file system, so [Gavel.Restart] behaves like a kill -9 and a new
// start.
//
// Within testing/synctest time is virtual: a transaction's timeout of a minute passes at once.
package gaveltest
