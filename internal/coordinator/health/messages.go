package health

import (
	"slices"
	"time"
)

// checkMessages reports all delayed topics as one incident, because they usually share a broker.
func (e *evaluation) checkMessages() {
	list := e.databaseCommand("outbox", "ls")
	waiting := topicGroup{Incident: Incident{Alert: MessagesWaiting, State: Warning, Command: list}}
	dead := topicGroup{Incident: Incident{Alert: MessagesDead, State: Warning, Command: list}}
	for _, r := range e.Resources {
		if !r.Up {
			continue
		}
		if r.OutboxProblem != "" {
			e.addIncident(Incident{Alert: HealthUnknown, State: Unknown,
				Resources: []string{r.Name}, Command: list,
				Details: []string{r.OutboxProblem}}, unknownAge,
				"The outbox of "+r.Name+" cannot be checked",
				dataSafe+", but messages may wait unnoticed")
		}
		for _, t := range r.Topics {
			if t.Waiting > 0 && t.Oldest >= maxMessageWait {
				waiting.addTopic(r.Name, t.Name, t.Waiting, t.Oldest)
			}
			if t.Dead > 0 {
				dead.addTopic(r.Name, t.Name, t.Dead, t.DeadFor)
			}
		}
	}
	if waiting.count > 0 {
		e.addIncident(waiting.Incident, waiting.age, formatCount(waiting.count, "message waits",
			"messages wait")+" for the broker of "+waiting.formatTopics(),
			dataSafe+": a message stays in its database until it is sent")
	}
	if dead.count > 0 {
		e.addIncident(dead.Incident, dead.age,
			"A broker has refused "+formatCount(dead.count, "message", "messages")+
				" of "+dead.formatTopics(),
			"nothing is lost, but a dead message is not "+"sent until you retry it")
	}
}

// topicGroup sums up topics for one incident.
type topicGroup struct {
	Incident

	topics []string
	count  int
	age    time.Duration
}

func (g *topicGroup) addTopic(resource, topic string, count int, age time.Duration) {
	g.addResource(resource)
	g.addDetail("Topic %s at %s: %s, the oldest for %s.", topic, resource,
		formatCount(count, "message", "messages"), formatDuration(age))
	if !slices.Contains(g.topics, topic) {
		g.topics = append(g.topics, topic)
	}
	g.count, g.age = g.count+count, max(g.age, age)
}

func (g *topicGroup) formatTopics() string {
	if len(g.topics) == 1 {
		return "the topic " + g.topics[0]
	}
	return "the topics " + formatNames(g.topics)
}
