# shellcheck shell=bash disable=SC2034,SC2154
. "$repo/test/suites/docs/requests.sh"

served() { openssl s_client -connect node1:443 -servername shop.example.com </dev/null 2>/dev/null | openssl x509 -noout -pubkey; }

page=docs/http.md
follow from-a-domain-to-https
await from-a-domain-to-https-2
page=docs/certificates.md
check "clients trust it" within status_is 200 https://shop.example.com
first=$(served)
follow when-an-order-fails
second=$(served)
check "the new certificate has a new key" test "$first" != "$second"

follow private-names
await private-names-2
check "HTTP does not redirect" status_is 200 http://shop.internal
cp root.pem old.pem
follow replacing-the-root
check "the new root is valid" within status_is 200 --cacert root.pem https://shop.internal
check "the old one is not" curl_exits 60 --cacert old.pem https://shop.internal

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=own -addext subjectAltName=DNS:shop.example.com -keyout privkey.pem -out fullchain.pem 2>/dev/null
follow your-own-certificate
check "the certificate of the secret is served" within status_is 200 --cacert fullchain.pem https://shop.example.com

# The lab has no DNS provider, and the cluster's own CA calls none. The tests of meshd/features/web/certificates cover DNS challenges.
meshctl swarm update --acme internal >/dev/null
follow wildcard-certificates-dns-challenge
check "the wildcard covers a host" within status_is 200 --cacert root.pem https://eu.shop.example.com
follow other-dns-providers
check "the route has no problem" within prints '^ready:$' meshctl http ls --format '{{.Certificate}}:{{.Problem}}'
docker service update --detach --label-rm mesh.http.dns --label-add mesh.http.host=other.example.com shop_web >/dev/null
for node in node{1,2,3}; do within on "$node" meshctl http trace other.example.com; done

follow another-certificate-authority
check "that CA issues a certificate" within status_is 200 https://other.example.com
follow external-account-binding
check "the cluster names the secret" prints '^eab$' docker info --format '{{index .Swarm.Cluster.Spec.Labels "mesh.acme.eab"}}'
meshctl swarm update --acme= --acme-email= --acme-eab= >/dev/null
