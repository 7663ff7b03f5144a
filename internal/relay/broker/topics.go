package broker

import (
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// Brokers are those of --publish, by topic. That of "*" is for all topics without one.
type Brokers map[string]*Broker

// AllTopics is the topic that stands for all others.
const AllTopics = "*"

// OpenAll reads what --publish names, TOPIC to reference.
func OpenAll(src dsn.Source, refs map[string]string) (Brokers, error) {
	all := Brokers{}
	for topic, ref := range refs {
		if err := pgbranch.CheckTopic(topic); err != nil && topic != AllTopics {
			return nil, err
		}
		var err error
		if all[topic], err = openRef(src, ref); err != nil {
			return nil, fmt.Errorf("--publish %s: %w", topic, err)
		}
	}
	return all, nil
}

// For returns the broker of a topic, or nil.
func (b Brokers) For(topic string) *Broker {
	if one := b[topic]; one != nil {
		return one
	}
	return b[AllTopics]
}

// Close closes all of them.
func (b Brokers) Close() error {
	var all error
	for _, one := range b {
		all = errors.Join(all, one.Close())
	}
	return all
}
