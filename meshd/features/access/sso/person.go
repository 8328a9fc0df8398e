package sso

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meshd/meshd/orchestrator/store"
)

const google = "https://accounts.google.com"

// proofs are the claims that say whether the address is verified. The first that is there counts. Microsoft Entra has only the second.
var proofs = []string{"email_verified", "xms_edov"}

func (t *Token) proof() string { return cmp.Or(t.claims.text(proofs[0]), t.claims.text(proofs[1])) }

func (t *Token) verified() bool { return t.proof() == "true" }

// incomplete reports whether the token lacks the address, or a claim that a trust in its issuer asks for.
func (t *Token) incomplete(trusts []*store.Trust) bool {
	for _, trust := range trusts {
		for name := range trust.Claims {
			if trust.Issuer == t.Issuer && t.claims[name] == nil {
				return true
			}
		}
	}
	return t.claims["email"] == nil || t.proof() == ""
}

// complete adds the claims of UserInfo that the token lacks. A proof counts only for the address with which it came.
func (t *Token) complete(info claims) {
	for _, name := range proofs {
		if t.claims["email"] == nil && info["email"] != nil {
			delete(t.claims, name)
		} else if t.claims.text("email") != info.text("email") {
			delete(info, name)
		}
	}
	maps.DeleteFunc(t.claims, func(_ string, v any) bool { return v == nil })
	maps.Copy(info, t.claims)
	t.claims = info
}

// doubt returns the claim that keeps a trust from relying on the address, or "".
func (t *Token) doubt(trust *store.Trust) string {
	address := lower(t.text("email"))
	domain := address[strings.LastIndex(address, "@")+1:]
	switch {
	case address == "":
	case !t.verified() && !slices.Contains(trust.Claims["email_verified"], "false"):
		return "email_verified"
	// Google verifies any address for a private account, which then outlasts its owner's job. Only hd proves the organization.
	case t.Issuer != google, domain == "gmail.com", domain == lower(t.text("hd")), trust.Claims["hd"] != nil:
	case slices.ContainsFunc(trust.Claims["email"], func(pattern string) bool { return lower(pattern) == address }):
	case t.matches("email", trust.Claims["email"], true):
		return "hd"
	}
	return ""
}

// advise returns what has arrived about a person, and what helps against the refusal of a claim.
func (t *Token) advise(claim string) string {
	address, groups := "no address", "no groups"
	if text := t.text("email"); text != "" {
		if address = fmt.Sprintf("the address %.200q", text); !t.verified() {
			address += " (not verified)"
		}
	}
	if list := t.values("groups"); len(list) > 0 {
		groups = fmt.Sprintf("the groups %.100q", list[:min(len(list), 200)])
	}
	text := fmt.Sprintf("The issuer sent %s and %s. ", address, groups)
	switch {
	case t.infoError != nil:
		return text + fmt.Sprintf("Its UserInfo failed: %.300v. Try again, or ask an admin to check the issuer", t.infoError)
	case claim == "email_verified":
		return text + "An admin verifies the address at the issuer, or adds a trust with --unverified-email if users cannot change theirs"
	case claim == "hd" && t.text(claim) == "":
		return text + "This is a private account. Use that of your organization, or ask an admin for a trust with your exact --email"
	case claim == "hd":
		return text + "An admin admits this organization by a trust with --claim hd=DOMAIN"
	case t.text(claim) == "":
		text += "It may need a setting, or the trust a --scope, to send that claim. "
	}
	return text + `An admin compares that with "meshctl access ls", and adds a rule with "meshctl access trust oidc"`
}
