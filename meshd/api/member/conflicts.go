package member

import (
	"context"
	"net/http"
	"regexp"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/orchestrator/store"
)

var mention = regexp.MustCompile(`\b(?:the older )?(service|network) ['"]?([\w.-]*\w)['"]?( \(\w{25}\))?`)

// hideRivals removes the services and networks that a user does not see from an error. Transactions find conflicts with all of them.
func hideRivals(ctx context.Context, c Control, err error) error {
	if err == nil || !access.UserOf(ctx).Restricted() {
		return err
	}
	f := fault.Of(err)
	if f.Status != http.StatusBadRequest && f.Status != http.StatusConflict {
		return err
	}
	has := func(v *store.View, ref string) bool {
		return v.Service(ref) != nil || v.ServiceByName(ref) != nil || v.NetworkByName(ref) != nil
	}
	c.Store().View(func(v *store.View) {
		err = fault.New(f.Status, "%s", mention.ReplaceAllStringFunc(f.Error(), func(text string) string {
			if m := mention.FindStringSubmatch(text); has(v.Whole(), m[2]) && !has(v, m[2]) {
				return "another stack's " + m[1]
			}
			return text
		}))
	})
	return err
}
