package recover

import (
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
)

// withSettings returns o with what the settings file adds, by the rules of a coordinator: recovery
// needs all of its resources and witnesses.
func (o options) withSettings(given func(flag string) bool) (options, error) {
	if o.file.Path == "" {
		return o, nil
	}
	file, err := o.file.Load()
	if err != nil {
		return o, err
	}
	set := settings.Coordinator{Data: o.place, Witness: o.witness, Resource: o.refs,
		AcceptNoWitness: o.acceptNoWitness, AcceptForeign: o.acceptForeign,
		AcceptIdentity: o.acceptIdentity, ExperimentalMySQL: o.experimental, Secure: o.secure,
		Execute: map[string]string{}, Publish: map[string]string{}}
	set.MergeFile(file.Coordinator, given)
	o.place, o.witness, o.refs, o.secure = set.Data, set.Witness, set.Resource, set.Secure
	o.acceptForeign, o.acceptIdentity = set.AcceptForeign, set.AcceptIdentity
	o.acceptNoWitness, o.experimental = set.AcceptNoWitness, set.ExperimentalMySQL
	return o, nil
}
