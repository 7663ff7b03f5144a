package broker

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/IBM/sarama"
	"github.com/eapache/go-resiliency/breaker"
)

// closeTimeout is how long the end of a process waits for Kafka.
const closeTimeout = 2 * time.Second

func openKafka(a address) (*Broker, error) {
	for i, host := range a.hosts {
		if _, _, err := net.SplitHostPort(host); err != nil {
			a.hosts[i] = net.JoinHostPort(host, "9092")
		}
	}
	if _, err := a.kafkaConfig(); err != nil {
		return nil, err
	}
	return &Broker{redacted: a.redacted(), dial: a.dialKafka}, nil
}

func (a address) dialKafka() (publisher, error) {
	c, err := a.kafkaConfig()
	if err == nil && a.useTLS {
		c.Net.TLS.Config, err = a.loadTLS()
	}
	if err != nil {
		return nil, err
	}
	client, err := sarama.NewClient(a.hosts, c)
	if err != nil {
		return nil, err
	}
	producer, err := sarama.NewSyncProducerFromClient(client)
	if err != nil {
		return nil, errors.Join(err, client.Close())
	}
	return &kafkaPublisher{client: client, producer: producer.(sarama.SyncProducerContext)}, nil
}

// kafkaConfig is the configuration of the producer, without the files for TLS.
func (a address) kafkaConfig() (*sarama.Config, error) {
	c := sarama.NewConfig()
	c.ClientID = "gavel"
	c.Producer.Return.Successes = true
	c.Producer.RequiredAcks = sarama.WaitForAll
	c.Producer.Idempotent = true
	c.Net.MaxOpenRequests = 1 // or a repeated request could overtake another
	// The relay tries again, with growing pauses, and knows how often.
	c.Producer.Retry.Max, c.Metadata.Retry.Max = 3, 1
	c.Producer.Timeout, c.Metadata.Timeout = responseTimeout, responseTimeout
	c.Net.DialTimeout = responseTimeout
	c.Net.ReadTimeout, c.Net.WriteTimeout = responseTimeout, responseTimeout
	if a.maxMessageBytes != 0 {
		c.Producer.MaxMessageBytes = a.maxMessageBytes
	}
	switch a.partitioner {
	case "", "fnv1a": // Another default would move keys, and break their order.
	case "murmur2":
		c.Producer.Partitioner = sarama.NewMurmur2Partitioner
	default:
		return nil, usagef("partitioner must be one of murmur2, fnv1a")
	}
	c.Net.TLS.Enable = a.useTLS
	if err := a.configureSASL(c); err != nil {
		return nil, err
	}
	if err := c.Validate(); err != nil {
		return nil, usagef("the address of Kafka has wrong parameters: %v", err)
	}
	return c, nil
}

func (a address) configureSASL(c *sarama.Config) error {
	if a.User == "" && a.Password == "" {
		if a.sasl != "" {
			return usagef("sasl needs a user and a password in the address of Kafka")
		}
		return nil
	}
	c.Net.SASL.Enable, c.Net.SASL.User = true, a.User
	c.Net.SASL.Password = a.Password
	switch a.sasl {
	case "", "plain":
		c.Net.SASL.Mechanism = sarama.SASLTypePlaintext
	case "scram-sha-256", "scram-sha-512":
		setSCRAM(c, a.sasl)
	default:
		return usagef("sasl must be one of plain, scram-sha-256, scram-sha-512")
	}
	return nil
}

type kafkaPublisher struct {
	client   sarama.Client
	producer sarama.SyncProducerContext
	// topics has a *kafkaTopic for each name.
	topics sync.Map
}

type kafkaTopic struct {
	// batching is locked by a message that must travel alone.
	batching sync.RWMutex
	// lastError is the cause for the producer's circuit breaker, which does not name it.
	lastError atomic.Pointer[error]
}

// publish sends a message again alone if its batch is refused. Kafka judges batches, so one bad
// message, or the sum of sound ones, fails them all.
//
// An unknown topic is no refusal. A broker that has lost a partition says so too.
func (k *kafkaPublisher) publish(ctx context.Context, m Message) error {
	shared, _ := k.topics.LoadOrStore(m.Topic, &kafkaTopic{})
	topic := shared.(*kafkaTopic)
	err := k.produce(ctx, topic.batching.RLocker(), m)
	if isBatchRefused(err) {
		err = k.produce(ctx, &topic.batching, m)
	}
	// The producer's own limit for the size is an error of its configuration.
	_, isTooLarge := errors.AsType[sarama.ConfigurationError](err)
	switch last := topic.lastError.Load(); {
	case isTooLarge || isBatchRefused(err) || errors.Is(err, sarama.ErrInvalidTopic):
		return &RefusedError{err}
	case errors.Is(err, breaker.ErrBreakerOpen):
		if last != nil {
			return *last
		}
	case err != nil:
		topic.lastError.Store(&err)
	}
	return err
}

func (k *kafkaPublisher) produce(ctx context.Context, lock sync.Locker, m Message) error {
	record := &sarama.ProducerMessage{Topic: m.Topic, Value: sarama.ByteEncoder(m.Payload),
		Headers: []sarama.RecordHeader{{Key: []byte(idHeader), Value: []byte(m.ID)}}}
	for name, value := range m.metadata() {
		record.Headers = append(record.Headers,
			sarama.RecordHeader{Key: []byte(name), Value: []byte(value)})
	}
	// The key chooses the partition. Messages without one are spread.
	if m.Key != "" {
		record.Key = sarama.StringEncoder(m.Key)
	}
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	lock.Lock()
	defer lock.Unlock()
	_, _, err := k.producer.SendMessageContext(ctx, record)
	return err
}

// isBatchRefused reports whether an error is about the content of a batch. CORRUPT_MESSAGE is not:
// it is a wrong checksum. Nor is INVALID_TIMESTAMP, which a wrong clock causes.
func isBatchRefused(err error) bool {
	return errors.Is(err, sarama.ErrMessageSizeTooLarge) ||
		errors.Is(err, sarama.ErrMessageSetSizeTooLarge) || errors.Is(err, sarama.ErrInvalidRecord)
}

func (k *kafkaPublisher) isClosed() bool { return k.client.Closed() }

// close does not wait for the producer's retries, which take minutes at a broker that hangs. Their
// messages are still in the table.
func (k *kafkaPublisher) close() error {
	closed := make(chan error, 1)
	go func() { closed <- errors.Join(k.producer.Close(), k.client.Close()) }()
	select {
	case err := <-closed:
		return err
	case <-time.After(closeTimeout):
		return nil
	}
}
