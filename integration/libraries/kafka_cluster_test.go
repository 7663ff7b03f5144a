//go:build soak

package libraries_test

import (
	"fmt"
	"hash/fnv"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestKafkaLogins(t *testing.T) {
	emptyOutbox(t)
	createTopic(t, connectKafka(t), "logins", [][]int32{{0}})
	for _, url := range []string{strings.Replace(kafkaURL(""), "p%40ss", "wrong", 1),
		strings.Split(kafkaURL(""), "&ca=")[0]} {
		writeNumbers(t, "logins", 1, 1)
		r := startRelay(t, url)
		awaitOutage(t)
		r.end(syscall.SIGTERM)
		emptyOutbox(t)
	}
	for _, mechanism := range []string{"plain", "scram-sha-256", "scram-sha-512"} {
		writeNumbers(t, "logins", 1, 1)
		r := startRelay(t, kafkaURL("&sasl="+mechanism))
		awaitSent(t)
		r.end(syscall.SIGTERM)
	}
}

// With murmur2 a key lands where Java's producer puts it. Without, it stays where it was released.
func TestKafkaPartitions(t *testing.T) {
	emptyOutbox(t)
	c := connectKafka(t)
	const partitions = 5
	keys := make([]string, 40)
	for i := range keys {
		keys[i] = fmt.Sprint("order ", i)
	}
	out, err := runProgram(t.Context(), "java", javaArguments(append([]string{
		"testdata/Partitions.java", fmt.Sprint(partitions)}, keys...)...)...)
	must(t, err)
	want := map[string]map[string]string{"murmur": {}, "released": {}}
	for i, key := range keys {
		hash := fnv.New32a()
		hash.Write([]byte(key))
		rest := int32(hash.Sum32()) % partitions
		want["murmur"][key] = strings.Fields(out)[i]
		want["released"][key] = fmt.Sprint(max(rest, -rest))
	}
	for topic, parameter := range map[string]string{"murmur": "&partitioner=murmur2", "released": ""} {
		createTopic(t, c, topic, [][]int32{{0}, {1}, {0}, {1}, {0}})
		write(t, "SELECT '%s', 'order ' || i, '' FROM generate_series(0, 39) i", topic)
		r := startRelay(t, kafkaURL(parameter))
		awaitSent(t)
		r.end(syscall.SIGTERM)
		got := map[string]string{}
		for p := range int32(partitions) {
			for _, record := range readPartition(t, c, topic, p) {
				got[string(record.Key)] = fmt.Sprint(p)
			}
		}
		if fmt.Sprint(got) != fmt.Sprint(want[topic]) {
			t.Errorf("%s:\n got %v\nwant %v", topic, got, want[topic])
		}
	}
}

// A broker is killed while messages are sent. One topic gets another leader, one has too few
// replicas, and one has none. After the restart each has all its messages, in order.
func TestKafkaOutageIsNoRefusal(t *testing.T) {
	emptyOutbox(t)
	c := connectKafka(t)
	createTopic(t, c, "moves", [][]int32{{1, 0}})
	createTopic(t, c, "needs-two", [][]int32{{0, 1}}, "min.insync.replicas", "2")
	createTopic(t, c, "offline", [][]int32{{1}})
	topics := []string{"moves", "needs-two", "offline"}
	startRelay(t, kafkaURL(""))
	writeAll := func(first, last int) {
		for _, topic := range topics {
			writeNumbers(t, topic, first, last)
		}
	}
	writeAll(1, 200)
	testmain.Await(t, "some messages", func() bool { return countMessages(t, "topic = 'moves'") < 200 })
	kafkaNodes[1].process.Kill()
	writeAll(201, 210)
	testmain.Await(t, "the new leader, and failures", func() bool {
		checkNoRefusal(t)
		return countMessages(t, "topic = 'moves'") == 0 && countMessages(t, "attempts > 0") == 2
	})
	must(t, kafkaNodes[1].start())
	c = connectKafka(t)
	awaitSent(t)
	for _, topic := range topics {
		var payloads []string
		for _, record := range readPartition(t, c, topic, 0) {
			payloads = append(payloads, string(record.Value))
		}
		checkFirstCopies(t, payloads, 210)
	}
}

// The cluster is stopped while messages are on their way. The relay ends on request. With a broker
// that still answers, the producer would give the messages up by itself.
func TestKafkaThatHangsHoldsNoRelay(t *testing.T) {
	emptyOutbox(t)
	c := connectKafka(t)
	createTopic(t, c, "hangs", [][]int32{{1}})
	site := newReceiver(t)
	r := startRelay(t, kafkaURL(""), "--publish", "other="+site.URL)
	writeNumbers(t, "hangs", 1, 1)
	awaitSent(t)
	for _, n := range kafkaNodes {
		must(t, syscall.Kill(n.process.PID(), syscall.SIGSTOP))
		defer func() { must(t, syscall.Kill(n.process.PID(), syscall.SIGCONT)) }()
	}
	write(t, `SELECT 'hangs', 'k' || i, '' FROM generate_series(1, 10) i
		UNION ALL SELECT 'other', 'k', ''`)
	testmain.Await(t, "another broker's message", func() bool { return len(site.received()) > 0 })
	r.Terminate(t, syscall.SIGTERM)
}
