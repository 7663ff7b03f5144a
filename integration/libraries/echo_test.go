//go:build integration || soak

package libraries_test

import (
	"net/http"

	"github.com/labstack/echo/v5"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/httptx"
)

// echoTx lets the handlers after it take part in the transactions of their callers.
func echoTx(c *client.Client) echo.MiddlewareFunc {
	return func(next echo.HandlerFunc) echo.HandlerFunc {
		return func(e *echo.Context) error {
			w, r := e.Response(), e.Request()
			defer func() { e.SetResponse(w); e.SetRequest(r) }()
			return httptx.Serve(c, w, r, func(w http.ResponseWriter, r *http.Request) error {
				e.SetResponse(echo.NewResponse(w, e.Logger()))
				e.SetRequest(r)
				return next(e)
			})
		}
	}
}
