//go:build integration || soak

package libraries_test

import (
	"net/http"

	"github.com/labstack/echo/v4"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/httptx"
)

// echo4Tx is echoTx for version 4 of echo.
func echo4Tx(c *client.Client) echo.MiddlewareFunc {
	return func(next echo.HandlerFunc) echo.HandlerFunc {
		return func(e echo.Context) error {
			w, r := e.Response(), e.Request()
			defer func() { e.SetResponse(w); e.SetRequest(r) }()
			return httptx.Serve(c, w, r, func(w http.ResponseWriter, r *http.Request) error {
				e.SetResponse(echo.NewResponse(w, e.Echo()))
				e.SetRequest(r)
				return next(e)
			})
		}
	}
}
