package broker

import (
	"strconv"
	"strings"

	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/base/usertext"
)

// Open reads the address of a broker, without connecting. The errors do not repeat it.
func Open(text string) (*Broker, error) {
	scheme, _, hasScheme := strings.Cut(strings.ToLower(text), "://")
	switch {
	case !hasScheme:
		return nil, syntaxError()
	case scheme == "http" || scheme == "https":
		return openHTTP(text)
	case scheme != "kafka" && scheme != "nats":
		return nil, usagef("the address of a broker must begin with kafka://, nats://, http:// " +
			"or https://")
	}
	u, err := dsn.Parse(text)
	if err != nil {
		return nil, err
	}
	a := address{URL: u, hosts: strings.Split(u.Hosts, ",")}
	if a.hosts[0] == "" {
		return nil, syntaxError()
	}
	if err := a.parseParameters(); err != nil {
		return nil, err
	}
	if u.Scheme == "kafka" {
		return openKafka(a)
	}
	return openNATS(a), nil
}

func syntaxError() error {
	return usagef("the address of a broker cannot be parsed; special characters of a password " +
		"must be percent-encoded")
}

func usagef(format string, args ...any) error {
	return usertext.Errorf("Give kafka://HOST, nats://HOST or https://HOST/PATH, or "+
		"env:NAME or file:PATH that holds one of these.", format, args...)
}

// address is that of Kafka or NATS.
type address struct {
	dsn.URL
	hosts []string
	tlsFiles
	useTLS bool
	// sasl, partitioner and maxMessageBytes are for Kafka, creds for NATS.
	sasl, partitioner, creds string
	maxMessageBytes          int
}

// parseParameters takes the parameters. Unknown ones are refused: a misspelt one could leave a
// connection unencrypted.
func (a *address) parseParameters() error {
	for name, values := range a.Query() {
		value, err := values[0], error(nil)
		switch {
		case name == "tls":
			a.useTLS, err = usertext.ParseBool(value)
		case name == "ca":
			a.ca = value
		case name == "cert":
			a.cert = value
		case name == "key":
			a.key = value
		case name == "sasl" && a.Scheme == "kafka":
			a.sasl = value
		case name == "partitioner" && a.Scheme == "kafka":
			a.partitioner = value
		case name == "max_message_bytes" && a.Scheme == "kafka":
			a.maxMessageBytes, err = strconv.Atoi(value)
		case name == "creds" && a.Scheme == "nats":
			a.creds = value
		default:
			return usagef("the address of a broker has an unknown parameter")
		}
		if err != nil {
			return usagef("parameter %s of a broker has a wrong value", name)
		}
	}
	if !a.useTLS && a.ca+a.cert+a.key != "" {
		return usagef("parameters ca, cert and key of a broker need tls=true")
	}
	if (a.cert == "") != (a.key == "") {
		return usagef("parameters cert and key of a broker must be given together")
	}
	return nil
}

func (a address) redacted() string { return a.Scheme + "://" + strings.Join(a.hosts, ",") }
