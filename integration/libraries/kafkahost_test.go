//go:build soak

package libraries_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/ThreeDotsLabs/watermill-kafka/v3/pkg/kafka"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// kafkaNode is a broker. The first one is also the controller.
type kafkaNode struct {
	// plain is for the tests and the other broker. secure wants TLS and SASL.
	plain, secure int
	config, log   string
	process       *testproc.Process
}

var (
	kafkaNodes     [2]kafkaNode
	kafkaClassPath string
)

// javaArguments start a class of Kafka quickly.
func javaArguments(args ...string) []string {
	return append([]string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", kafkaClassPath}, args...)
}

// setUpKafka starts the cluster, and does not wait for it.
func setUpKafka(s *testmain.Shared) error {
	dir, err := s.TempDir()
	if err == nil {
		err = findKafka()
	}
	if err != nil {
		return err
	}
	key, err := os.ReadFile(filepath.Join(serverCerts(), "key.pem"))
	cert, err2 := os.ReadFile(filepath.Join(serverCerts(), "cert.pem"))
	store := filepath.Join(dir, "store.pem")
	if err := errors.Join(err, err2, os.WriteFile(store, append(key, cert...), 0o600)); err != nil {
		return err
	}
	controller, err := s.ReservedPort()
	if err != nil {
		return err
	}
	for i := range kafkaNodes {
		n, data := &kafkaNodes[i], filepath.Join(dir, fmt.Sprint(i))
		n.config, n.log = data+".conf", data+".log"
		for _, port := range []*int{&n.plain, &n.secure} {
			if *port, err = s.ReservedPort(); err != nil {
				return err
			}
		}
		if err := os.WriteFile(n.config, n.configure(i, controller, data, store), 0o600); err != nil {
			return err
		}
		if _, err := runProgram(s.Context(), "java", javaArguments("kafka.tools.StorageTool",
			"format", "-t", "Z2F2ZWxnYXZlbGdhdmVsZw", "-c", n.config,
			"-S", "SCRAM-SHA-256=[name=app,password=p@ss]",
			"-S", "SCRAM-SHA-512=[name=app,password=p@ss]")...); err != nil {
			return err
		}
		if err := n.start(); err != nil {
			return err
		}
		s.Cleanup(func() error { n.process.Kill(); return nil })
	}
	return nil
}

func findKafka() error {
	dir, err := testmain.FindTool("kafka")
	kafkaClassPath = filepath.Join(dir, "*")
	return err
}

func (n *kafkaNode) configure(id, controller int, data, store string) []byte {
	roles := "broker"
	listeners := fmt.Sprintf("OPEN://%s,SECURE://%s", loopback(n.plain), loopback(n.secure))
	if id == 0 {
		roles, listeners = "broker,controller", listeners+",CONTROLLER://"+loopback(controller)
	}
	const login = "listener.name.secure.%s.sasl.jaas.config=org.apache.kafka.common.security.%s;\n"
	config := fmt.Appendf(nil, `node.id=%d
		process.roles=%s
		listeners=%s
		controller.quorum.voters=0@%s
		log.dirs=%s
		ssl.keystore.location=%s
		ssl.keystore.type=PEM
		controller.listener.names=CONTROLLER
		inter.broker.listener.name=OPEN
		listener.security.protocol.map=OPEN:PLAINTEXT,CONTROLLER:PLAINTEXT,SECURE:SASL_SSL
		sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
		auto.create.topics.enable=false
		offsets.topic.num.partitions=1
		offsets.topic.replication.factor=1
		group.initial.rebalance.delay.ms=0
		broker.heartbeat.interval.ms=500
		broker.session.timeout.ms=5000
		`, id, roles, listeners, loopback(controller), data, store)
	config = fmt.Appendf(config, login, "plain", `plain.PlainLoginModule required user_app="p@ss"`)
	config = fmt.Appendf(config, login, "scram-sha-256", "scram.ScramLoginModule required")
	return fmt.Appendf(config, login, "scram-sha-512", "scram.ScramLoginModule required")
}

func (n *kafkaNode) start() (err error) {
	n.process, err = testproc.Launch(
		exec.Command("java", javaArguments("kafka.Kafka", n.config)...), n.log)
	return err
}

func kafkaURL(parameters string) string {
	return fmt.Sprintf("kafka://app:p%%40ss@%s?tls=true&ca=%s/ca.pem%s",
		loopback(kafkaNodes[0].secure), clientCerts(), parameters)
}

// connectKafka returns a client when both brokers serve.
func connectKafka(t *testing.T) (client sarama.Client) {
	t.Helper()
	config := sarama.NewConfig()
	config.Admin.Timeout = 25 * time.Second // By default a new topic must be there in three.
	testmain.Await(t, "two brokers", func() bool {
		for _, n := range kafkaNodes {
			if n.process.Ended() {
				log, _ := os.ReadFile(n.log)
				t.Fatalf("a broker has ended: %s", log)
			}
		}
		var err error
		client, err = sarama.NewClient([]string{loopback(kafkaNodes[0].plain)}, config)
		if err != nil {
			return false
		}
		if len(client.Brokers()) == len(kafkaNodes) {
			return true
		}
		must(t, client.Close())
		return false
	})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// createTopic makes a topic with the brokers of each partition, and with settings in pairs.
func createTopic(t *testing.T, c sarama.Client, name string, replicas [][]int32, pairs ...string) {
	t.Helper()
	detail := &sarama.TopicDetail{NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: map[int32][]int32{}, ConfigEntries: map[string]*string{}}
	for i, brokers := range replicas {
		detail.ReplicaAssignment[int32(i)] = brokers
	}
	for i := 0; i < len(pairs); i += 2 {
		detail.ConfigEntries[pairs[i]] = &pairs[i+1]
	}
	admin, err := sarama.NewClusterAdminFromClient(c)
	must(t, err)
	if err := admin.CreateTopic(name, detail, false); !errors.Is(err, sarama.ErrTopicAlreadyExists) {
		must(t, err)
	}
	// A broker that has yet to learn of the topic calls it unknown.
	for _, b := range c.Brokers() {
		testmain.Await(t, "topic "+name, func() bool {
			_ = b.Open(c.Config()) // It may be open.
			m, err := b.GetMetadata(sarama.NewMetadataRequest(c.Config().Version, []string{name}))
			return err == nil && m.Topics[0].Err == sarama.ErrNoError
		})
	}
}

// readPartition returns all records of a partition.
func readPartition(t *testing.T, c sarama.Client, topic string, partition int32) (
	records []*sarama.ConsumerMessage,
) {
	t.Helper()
	var end int64
	testmain.Await(t, "a leader of "+topic, func() bool {
		err := c.RefreshMetadata(topic)
		if err == nil {
			end, err = c.GetOffset(topic, partition, sarama.OffsetNewest)
		}
		return err == nil
	})
	consumer, err := sarama.NewConsumerFromClient(c)
	must(t, err)
	reader, err := consumer.ConsumePartition(topic, partition, sarama.OffsetOldest)
	must(t, err)
	for range end {
		records = append(records, <-reader.Messages())
	}
	must(t, errors.Join(reader.Close(), consumer.Close()))
	return records
}

func startKafka(t *testing.T) (string, <-chan *message.Message) {
	createTopic(t, connectKafka(t), topic, [][]int32{{0, 1}, {1, 0}, {0, 1}, {1, 0}})
	config := kafka.DefaultSaramaSubscriberConfig()
	config.Version, config.Consumer.Offsets.Initial = sarama.DefaultVersion, sarama.OffsetOldest
	sub, err := kafka.NewSubscriber(kafka.SubscriberConfig{
		Brokers: []string{loopback(kafkaNodes[0].plain)}, Unmarshaler: kafka.DefaultMarshaler{},
		OverwriteSaramaConfig: config, ConsumerGroup: "bank"}, nil)
	return kafkaURL("&sasl=scram-sha-512"), subscribe(t, sub, err)
}

func init() {
	brokerNeeds = append(brokerNeeds, testmain.Setup(setUpKafka),
		// The metrics library of sarama never stops its clock.
		testmain.IgnoreLeak("github.com/rcrowley/go-metrics.(*meterArbiter).tick"))
}
