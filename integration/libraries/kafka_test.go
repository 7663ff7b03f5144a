//go:build soak

package libraries_test

import (
	"strings"
	"testing"
)

// Kafka refuses batches: for their size, and for one record without a key in a compacted topic.
func TestKafkaRefusesOnlyTheBadMessage(t *testing.T) {
	emptyOutbox(t)
	c := connectKafka(t)
	createTopic(t, c, "small", [][]int32{{0}}, "max.message.bytes", "20000")
	createTopic(t, c, "compact", [][]int32{{0}}, "cleanup.policy", "compact")
	write(t, `SELECT 'small', 'k' || i, repeat('x', CASE i WHEN 30 THEN 30000 ELSE 8000 END)
		FROM generate_series(0, 60) i UNION ALL
		SELECT 'compact', nullif('k' || i, 'k30'), 'x' FROM generate_series(0, 60) i`)
	startRelay(t, kafkaURL(""))
	if got := awaitRefusals(t, 2); !strings.HasPrefix(got, "k30: ") || !strings.Contains(got, "\n: ") {
		t.Errorf("refused: %s", got)
	}
	for _, topic := range []string{"small", "compact"} {
		keys := map[string]bool{}
		for _, record := range readPartition(t, c, topic, 0) {
			keys[string(record.Key)] = true
		}
		if len(keys) != 60 {
			t.Errorf("%s has %d keys", topic, len(keys))
		}
	}
}

func TestKilledRelayLosesNothingAtKafka(t *testing.T) { killed(t, startKafka, nil) }

func TestUnknownTopicIsNoRefusalAtKafka(t *testing.T) { checkUnknownTopic(t, startKafka) }
