package settings

import (
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// AllTopics is the topic of --publish that stands for all others.
const AllTopics = "*"

// publishFlag is the flag --publish TOPIC=URL, which may be given several times.
type publishFlag map[string]string

// AddPublish adds the flag --publish, which fills into.
func AddPublish(fs *pflag.FlagSet, into map[string]string) {
	fs.Var(publishFlag(into), "publish", "send messages of TOPIC (* for all others) to a broker; "+
		"URL is env:NAME, file:PATH, kafka://HOST:PORT?partitioner=murmur2, nats://HOST:PORT or "+
		"https://HOST/PATH")
}

func (t publishFlag) String() string { return "" }

// Type names the values in help texts.
func (t publishFlag) Type() string { return "TOPIC=URL" }

// Set adds one topic. Like that of resourceFlag, its error must not repeat s.
func (t publishFlag) Set(s string) error {
	topic, ref, _ := strings.Cut(s, "=")
	if ref == "" || topic != AllTopics && pgbranch.CheckTopic(topic) != nil {
		topic = ""
	}
	t[topic] = ref
	return nil
}

func (publishFlag) validatePair(s string) error { return checkTopic(s) }

func checkTopic(s string) error {
	one := publishFlag{}
	_ = one.Set(s) // a fault is kept as an empty name
	if _, faulty := one[""]; faulty {
		return exit.Usagef("For example: --publish orders=env:KAFKA, or orders: env:KAFKA below "+
			"publish in the settings file.", "--publish must be TOPIC=URL, with a TOPIC of 1 to %d"+
			" characters of [A-Za-z0-9._-], or * for all others", pgbranch.MaxTopic)
	}
	return nil
}

// CheckPublish reports a --publish that could not be read.
func CheckPublish(refs map[string]string) error {
	for _, topic := range slices.Sorted(maps.Keys(refs)) {
		if err := checkTopic(topic + "=" + refs[topic]); err != nil {
			return err
		}
	}
	return nil
}
