# What the packages contain. build.sh runs nfpm for each architecture and format, and makes what is below bin/.
# The fields: https://nfpm.goreleaser.com/docs/configuration/
name: meshd
arch: ${ARCH}
version: ${VERSION}
version_schema: none # cmd/version has the form that both formats sort
section: admin
priority: optional
maintainer: The meshd authors
description: |
  Docker Swarm mode with its own data plane
  The daemon meshd runs beside the Docker Engine of each machine and joins the
  machines into one cluster. meshctl and the official docker client control it.

contents:
  - {src: "bin/${ARCH}/meshd", dst: /usr/bin/meshd, expand: true}
  - {src: "bin/${ARCH}/meshd-http", dst: /usr/bin/meshd-http, expand: true}
  - {src: "bin/${ARCH}/restic/restic", dst: /usr/bin/meshd-restic, expand: true}
  - {src: "bin/${ARCH}/restic/LICENSE", dst: /usr/share/doc/meshd/LICENSE.restic, expand: true}
  - {src: "bin/${ARCH}/meshctl", dst: /usr/bin/meshctl, expand: true}
  - {src: cmd/packaging/meshd.default, dst: /etc/default/meshd, type: config|noreplace}
  - {src: cmd/packaging/needrestart.conf, dst: /etc/needrestart/conf.d/meshd.conf, packager: deb}
  - {src: cmd/meshd/meshd.service, dst: /usr/lib/systemd/system/meshd.service}
  - {src: cmd/meshd/meshd.socket, dst: /usr/lib/systemd/system/meshd.socket}
  - {src: cmd/meshd/meshd-docker.service, dst: /usr/lib/systemd/system/meshd-docker.service}
  - {src: cmd/meshd/meshd-docker.socket, dst: /usr/lib/systemd/system/meshd-docker.socket}
  - {src: cmd/meshd/meshd-shutdown.service, dst: /usr/lib/systemd/system/meshd-shutdown.service}
  - {src: bin/man/*.8.gz, dst: /usr/share/man/man8/}
  - {src: bin/man/*.1.gz, dst: /usr/share/man/man1/}
  - {src: bin/completion/bash, dst: /usr/share/bash-completion/completions/meshctl}
  - {src: bin/completion/fish, dst: /usr/share/fish/vendor_completions.d/meshctl.fish}
  - {src: bin/completion/zsh, dst: /usr/share/zsh/vendor-completions/_meshctl, packager: deb}
  - {src: bin/completion/zsh, dst: /usr/share/zsh/site-functions/_meshctl, packager: rpm}

overrides:
  deb:
    # Not recommended, because apt would install a second engine beside one that no package brought.
    suggests: [docker.io | docker-ce | moby-engine]
    scripts:
      preinstall: cmd/packaging/preinstall
      postinstall: cmd/packaging/deb/postinst
      preremove: cmd/packaging/deb/prerm
      postremove: cmd/packaging/deb/postrm
  rpm:
    suggests: [docker-ce, moby-engine]
    scripts:
      preinstall: cmd/packaging/preinstall
      postinstall: cmd/packaging/rpm/post
      preremove: cmd/packaging/rpm/preun
      postremove: cmd/packaging/rpm/postun

rpm:
  buildhost: localhost # the same bytes on every machine
  signature: {key_file: "${RELEASE_KEY}"}
