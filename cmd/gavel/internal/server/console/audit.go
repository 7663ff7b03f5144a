package console

import (
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// auditPage is the body of the page with what operators have done.
type auditPage struct {
	// Operator, Action and On are the fields of the filter. On is a transaction or a resource.
	Operator, Action, On string
	// After continues after the entry with this number.
	After string

	Actions []txn.AuditAction
	Entries []auditRow
	// Next is the page with older entries, or empty.
	Next string
}

type auditRow struct{ txn.AuditEntry }

// Time is when it was.
func (a auditRow) Time() time.Time { return time.Unix(0, a.Wall).UTC() }

// Link is the page of what it was about, if that has one.
func (a auditRow) Link() string {
	switch {
	case !a.ID.IsZero():
		return "/console/transactions/" + a.ID.String()
	case a.Resource != "":
		return "/console/resources#" + url.PathEscape(a.Resource)
	}
	return ""
}

// Subject is what it was about.
func (a auditRow) Subject() string {
	switch {
	case !a.ID.IsZero():
		return a.ID.String()
	case a.Resource != "":
		return a.Resource
	}
	return "the log"
}

// Filtered reports whether some entries are not selected.
func (a auditPage) Filtered() bool { return a.Operator != "" || a.Action != "" || a.On != "" }

func (a auditPage) pageURL() string {
	q := url.Values{}
	for name, value := range map[string]string{"operator": a.Operator, "action": a.Action,
		"on": a.On, "after": a.After} {
		if value != "" {
			q.Set(name, value)
		}
	}
	return "/console/audit?" + q.Encode()
}

// Command lists the same in a terminal.
func (a auditPage) Command() string {
	words := []string{"gavel", "audit"}
	if a.Operator != "" {
		words = append(words, "--operator", a.Operator)
	}
	if a.Action != "" {
		words = append(words, "--action", a.Action)
	}
	if _, err := parseID(a.On); a.On != "" && err == nil {
		words = append(words, "--tx", a.On)
	} else if a.On != "" {
		words = append(words, "--resource", a.On)
	}
	return shellCommand(words...)
}

func (a auditPage) toRequest() (*gavelv1.ListAuditEntriesRequest, error) {
	r := &gavelv1.ListAuditEntriesRequest{PageSize: pageSize, PageToken: a.After,
		Operator: a.Operator}
	if id, err := parseID(a.On); err == nil {
		r.TransactionId = id.String()
	} else {
		r.Resource = a.On
	}
	if a.Action != "" {
		value, ok := gavelv1.AuditAction_value["AUDIT_ACTION_"+strings.ToUpper(a.Action)]
		if !ok {
			return nil, wire.Status(txn.Refusef(txn.ReasonInvalid, "action",
				"there is no action %q", a.Action))
		}
		r.Action = gavelv1.AuditAction(value)
	}
	return r, nil
}

func (c *Console) showAudit(r *http.Request) (view, error) {
	q := r.URL.Query()
	a := auditPage{Operator: strings.TrimSpace(q.Get("operator")), Action: q.Get("action"),
		On: strings.TrimSpace(q.Get("on")), After: q.Get("after"), Actions: txn.AuditActions()}
	request, err := a.toRequest()
	if err != nil {
		return view{}, err
	}
	resp, err := c.admin.ListAuditEntries(r.Context(), request)
	if err != nil {
		return view{}, err
	}
	for _, m := range resp.GetEntries() {
		e, err := wire.DecodeAuditEntry(m)
		if err != nil {
			return view{}, err
		}
		a.Entries = append(a.Entries, auditRow{e})
	}
	if token := resp.GetNextPageToken(); token != "" {
		older := a
		older.After = token
		a.Next = older.pageURL()
	}
	return view{Title: "Audit", Section: "Audit", Template: "audit", Body: a}, nil
}
