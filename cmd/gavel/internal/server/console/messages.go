package console

import (
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/txn"
)

const (
	messagesPath = "/console/messages"
	// lateAfter is the age from which a waiting message is marked. gavel doctor warns from then on.
	lateAfter = time.Minute
	// maxKeyShown bounds a key in a list, in characters.
	maxKeyShown = 48
)

// messagesPage is the body of the page with the outboxes.
type messagesPage struct {
	// Outboxes are those that exist or may exist.
	Outboxes []outboxSection
	// Missing and Unsupported name the other resources.
	Missing, Unsupported []string
}

// outboxSection is an outbox with its sums.
type outboxSection struct {
	Outbox

	WaitingCount, FailingCount, DeadCount int
	// HasMoreWaiting reports whether WaitingCount is a lower bound.
	HasMoreWaiting, IsLate bool
	// ListCommand shows the outbox in a terminal.
	ListCommand string
}

func (c *Console) newOutboxSection(o Outbox) outboxSection {
	s := outboxSection{Outbox: o, HasMoreWaiting: o.HasMoreTopics, ListCommand: "gavel outbox ls"}
	if o.State == OutboxRemote || !slices.Contains(c.cfg.KnownDatabases, o.Resource) {
		s.ListCommand = commandWithURL(o.Resource, "ls")
	}
	for _, t := range o.Topics {
		s.WaitingCount += t.Waiting
		s.FailingCount += t.Failing
		s.DeadCount += t.Dead
		s.HasMoreWaiting = s.HasMoreWaiting || t.MaxWaiting > t.Waiting
		s.IsLate = s.IsLate || t.IsLate()
	}
	return s
}

// ActLink is the page that prepares an act on a dead message.
func (s outboxSection) ActLink(verb string, m Message) string {
	return messagesPath + "/" + verb + "?" +
		url.Values{"resource": {s.Resource}, "id": {strconv.FormatInt(m.ID, 10)}}.Encode()
}

// commandWithURL returns an outbox command that reads the database's URL from a variable. The
// console never shows a URL, because it may hold a password. Each resource has its own variable,
// because another database may have a message with the same id.
func commandWithURL(resource string, words ...string) string {
	variable := "OUTBOX_URL_" + strings.NewReplacer("-", "_", ".", "_").
		Replace(strings.ToUpper(resource))
	return shellCommand(append(append([]string{"gavel", "outbox"}, words...),
		"--resource", resource+"=env:"+variable)...) + "  # " + variable + ": this database's URL"
}

// actCommand returns the command that retries or drops one message.
func (c *Console) actCommand(p messageActPage) string {
	id := strconv.FormatInt(p.First.ID, 10)
	// As an argument, such a name could be taken for an id or a flag.
	isAmbiguous := strings.IndexAny(p.Resource, "-0123456789") == 0
	if isAmbiguous || !slices.Contains(c.cfg.KnownDatabases, p.Resource) {
		return commandWithURL(p.Resource, p.Verb, id)
	}
	return shellCommand("gavel", "outbox", p.Verb, p.Resource, id)
}

// IsLate reports whether the first message has waited for too long.
func (t Topic) IsLate() bool { return t.Age > lateAfter }

// ShortKey is the start of the key.
func (m Message) ShortKey() string {
	if key := []rune(m.Key); len(key) > maxKeyShown {
		return string(key[:maxKeyShown]) + "…"
	}
	return m.Key
}

func (c *Console) showMessages(r *http.Request) (view, error) {
	if c.cfg.Outboxes == nil {
		return view{}, errNotFound
	}
	all, err := c.cfg.Outboxes.List(r.Context())
	if err != nil {
		return view{}, wire.Status(err)
	}
	var body messagesPage
	for _, o := range all {
		switch o.State {
		case OutboxMissing:
			body.Missing = append(body.Missing, o.Resource)
		case OutboxUnsupported:
			body.Unsupported = append(body.Unsupported, o.Resource)
		default:
			body.Outboxes = append(body.Outboxes, c.newOutboxSection(o))
		}
	}
	return view{Title: "Messages", Section: "Messages", Template: "messages", Body: body}, nil
}

// messageActPage is the body of the pages before and after an act on a dead message.
type messageActPage struct {
	DeadGroup

	Resource string
	// Verb is the last part of the address: retry or drop.
	Verb string
	// Changed counts the messages of an act that was carried out.
	Changed int
	// Problem replaces the rest of the page.
	Problem string
	// Command does the same in a terminal, for one message.
	Command string
}

func (p messageActPage) toView(title string) view {
	return view{Title: title, Section: "Messages", Template: "message", Still: true, Body: p}
}

// toErrorView is the page for an error, with a way back to the messages.
func (p messageActPage) toErrorView(r *http.Request, err error) view {
	if !errors.Is(err, ErrNotDead) {
		err = wire.Status(err)
	}
	general := errorView(r, err)
	p.Problem = errorText(err)
	v := p.toView(general.Title)
	// A form that could not be read is asked for again, like any other page.
	v.Status, v.Still = general.Status, general.Status != http.StatusServiceUnavailable
	return v
}

// parseMessageAct reads the verb, the resource and the id of a request.
func (c *Console) parseMessageAct(r *http.Request) (p messageActPage, err error) {
	p = messageActPage{Resource: r.FormValue("resource"), Verb: r.PathValue("verb")}
	if c.cfg.Outboxes == nil || p.Verb != "retry" && p.Verb != "drop" {
		return p, errNotFound
	}
	p.First.ID, err = parseMessageID("id", r.FormValue("id"))
	return p, err
}

func parseMessageID(field, text string) (int64, error) {
	id, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, wire.Status(txn.Refusef(txn.ReasonInvalid, field, "must be a number"))
	}
	return id, nil
}

func (c *Console) previewMessageAct(r *http.Request) (view, error) {
	p, err := c.parseMessageAct(r)
	if err != nil {
		return view{}, err
	}
	if p.DeadGroup, err = c.cfg.Outboxes.FindDead(r.Context(), p.Resource, p.First.ID); err != nil {
		return p.toErrorView(r, err), nil
	}
	p.Command = c.actCommand(p)
	if p.Verb == "drop" {
		return p.toView("Drop a message"), nil
	}
	return p.toView("Send a message again"), nil
}

func (c *Console) submitMessageAct(r *http.Request) (view, error) {
	p, err := c.parseMessageAct(r)
	if err != nil {
		return view{}, err
	}
	change := DeadChange{ID: p.First.ID, UUID: r.PostFormValue("uuid"), Drop: p.Verb == "drop"}
	if last := r.PostFormValue("last"); last != "" {
		if change.Last, err = parseMessageID("last", last); err != nil {
			return view{}, err
		}
	}
	reason := strings.TrimSpace(r.PostFormValue("reason"))
	if reason == "" {
		return p.toErrorView(r, missingReasonError()), nil
	}
	ctx, err := server.WithOperator(r.Context(), r.PostFormValue("operator"), reason)
	if err == nil {
		p.Changed, err = c.cfg.Outboxes.ChangeDead(ctx, p.Resource, change)
	}
	switch {
	case err != nil:
		return p.toErrorView(r, err), nil
	case change.Drop:
		return p.toView("Dropped"), nil
	}
	return p.toView("Queued again"), nil
}
