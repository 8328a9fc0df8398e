package compose

import "testing"

func TestAllAddressesOfARepositoryAreEqual(t *testing.T) {
	for _, address := range []string{
		"https://git.example.com/acme/blog", "https://ci:secret@git.example.com/Acme/blog.git/", "git@git.example.com:acme/blog.git",
		"ssh://git@git.example.com:2222/acme/blog.git", "work:acme/blog",
	} {
		if got := repositoryPath(address); got != "acme/blog" {
			t.Errorf("%s: got %q", address, got)
		}
	}
}
