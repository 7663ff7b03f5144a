//go:build integration || soak

package libraries_test

import (
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/httptx"
)

// ginTx lets the handlers after it take part in the transactions of their callers.
func ginTx(c *client.Client) gin.HandlerFunc {
	return func(g *gin.Context) {
		w, r := g.Writer, g.Request
		defer func() { g.Writer, g.Request = w, r }()
		err := httptx.Serve(c, w, r, func(w http.ResponseWriter, r *http.Request) error {
			g.Writer, g.Request = w.(gin.ResponseWriter), r
			g.Next()
			if len(g.Errors) > 0 {
				return g.Errors.Last()
			}
			return nil
		})
		if err != nil {
			g.Abort()
		}
	}
}
