package certificates

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/libdns/libdns"
)

// porkbun changes TXT records through Porkbun's API. It implements certmagic.DNSProvider. The module of libdns is of no use: it
// deletes all records of a name, including those of other orders, and its requests cannot be canceled.
type porkbun struct {
	Key       string `json:"api_key"`
	SecretKey string `json:"api_secret_key"`
}

const (
	porkbunAPI = "https://api.porkbun.com/api/json/v3/dns/"
	// porkbunTTL is the shortest TTL that Porkbun accepts, in seconds.
	porkbunTTL = "600"
	// porkbunMaxReply limits the size of a response in bytes.
	porkbunMaxReply = 64 << 10
)

// AppendRecords implements libdns.RecordAppender. The returned records carry their IDs.
func (p *porkbun) AppendRecords(ctx context.Context, zone string, records []libdns.Record) (added []libdns.Record, _ error) {
	for _, r := range records {
		rr := r.RR()
		id, err := p.call(ctx, "create/"+porkbunDomain(zone), map[string]string{
			"type": "TXT", "name": strings.TrimPrefix(rr.Name, "@"), "content": rr.Data, "ttl": porkbunTTL,
		})
		if err != nil {
			return added, err
		}
		added = append(added, porkbunRecord{r, id})
	}
	return added, nil
}

type porkbunRecord struct {
	libdns.Record
	id string
}

// DeleteRecords implements libdns.RecordDeleter for records that AppendRecords has returned.
func (p *porkbun) DeleteRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	for i, r := range records {
		added, _ := r.(porkbunRecord)
		if _, err := p.call(ctx, "delete/"+porkbunDomain(zone)+"/"+added.id, map[string]string{}); err != nil {
			return records[:i], err
		}
	}
	return records, nil
}

func porkbunDomain(zone string) string { return url.PathEscape(strings.TrimSuffix(zone, ".")) }

// call sends fields together with the credentials, and returns the ID in the response, if any.
func (p *porkbun) call(ctx context.Context, path string, fields map[string]string) (id string, _ error) {
	fields["apikey"], fields["secretapikey"] = p.Key, p.SecretKey
	body, _ := json.Marshal(fields) // strings always encode
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, porkbunAPI+path, bytes.NewReader(body))
	if err != nil {
		return "", err
	}
	req.Header.Set("Content-Type", "application/json")
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	var reply struct {
		Status, Message string
		ID              json.Number // with or without quotes
	}
	if err := json.NewDecoder(io.LimitReader(res.Body, porkbunMaxReply)).Decode(&reply); err != nil {
		return "", fmt.Errorf("porkbun responded with %s: %w", res.Status, err)
	}
	if reply.Status != "SUCCESS" {
		return "", fmt.Errorf("porkbun responded with %s: %s", res.Status, reply.Message)
	}
	return reply.ID.String(), nil
}
