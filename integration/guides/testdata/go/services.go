package main

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"

	"github.com/gin-gonic/gin"
	"github.com/labstack/echo/v5"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/httptx"
)

// {{services.md: func echoTx}}

// {{services.md: func ginTx}}

func serveCredit(w http.ResponseWriter, r *http.Request) {
	if _, err := bankB.Exec(r.Context(), credit); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

func callService(ctx context.Context, service http.Handler) error {
	server := httptest.NewServer(service)
	defer server.Close()
	web := http.Client{Transport: {{services.md span: httptx.Transport(nil)}}}
	return c.InTx(ctx, func(ctx context.Context) error {
		response, err := web.Do(must(http.NewRequestWithContext(ctx, "POST", server.URL, nil)))
		if err != nil {
			return err
		}
		return errors.Join(response.Body.Close(), bankA.Queue(ctx, debit))
	})
}

func callHandler(ctx context.Context) error {
	mux := http.HandlerFunc(serveCredit)
	return callService(ctx, {{services.md span: httptx.Handler}})
}

func callEcho(ctx context.Context) error {
	service := echo.New()
	service.Use(echoTx(c))
	service.POST("/", echo.WrapHandler(http.HandlerFunc(serveCredit)))
	return callService(ctx, service)
}

func callGin(ctx context.Context) error {
	service := gin.New()
	service.Use(ginTx(c))
	service.POST("/", gin.WrapF(serveCredit))
	return callService(ctx, service)
}
