package relay

import (
	"io"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/relay/broker"
	"github.com/gavel-tx/gavel/participant/login"
)

// NewAttemptsCounter makes the metric of a process that sends messages.
func NewAttemptsCounter() *prometheus.CounterVec {
	return prometheus.NewCounterVec(prometheus.CounterOpts{Name: "gavel_message_attempts_total",
		Help: "Attempts to send a message to a broker; the result is sent, failed or dead."},
		[]string{"resource", "result"})
}

// Set is what a process sends messages with.
type Set struct {
	// Attempts has the attempts of all relays.
	Attempts *prometheus.CounterVec
	brokers  broker.Brokers
	log      *slog.Logger
}

// Open reads the addresses of brokers, without connecting.
func Open(src dsn.Source, publish map[string]string, log *slog.Logger) (*Set, error) {
	src.Logger = log
	brokers, err := broker.OpenAll(src, publish)
	return &Set{Attempts: NewAttemptsCounter(), brokers: brokers, log: log}, err
}

// Start starts a relay for a database. It returns nil if no topic has a broker.
func (s *Set) Start(name, address string, credentials login.Func) io.Closer {
	if len(s.brokers) == 0 {
		return nil
	}
	return Start(Config{Resource: name, Database: Database{address, credentials},
		Brokers: s.brokers, Logger: s.log, Attempts: s.Attempts})
}

// HasBrokers reports whether this process sends messages.
func (s *Set) HasBrokers() bool { return len(s.brokers) > 0 }

// HasBroker reports whether this process sends the messages of a topic.
func (s *Set) HasBroker(topic string) bool { return s.brokers.For(topic) != nil }

// Close closes the connections to brokers. All relays must be closed.
func (s *Set) Close() error { return s.brokers.Close() }
