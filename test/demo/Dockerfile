# The lab in one privileged container. It shows the demo, and with a clone mounted it runs make test; see docs/lab.md.
FROM golang:1.27.5-trixie AS tools
# By this label, make demo-down finds the images of earlier builds and stages.
LABEL meshd-lab=""
COPY test/tools/setup.sh /tmp/
# The lists of packages stay, since the tests download more. The clone belongs to a user of the host.
RUN /tmp/setup.sh lab internet container && rm /tmp/setup.sh && apt-get clean && git config --system safe.directory '*'

FROM tools AS build
COPY . /src
# The caches would add gigabytes to this stage.
RUN cd /src && test/demo/prepare.sh && go clean -cache -modcache && rm -rf ~/.cache/meshd

FROM tools
WORKDIR /opt/meshd
COPY --from=build /src/bin bin
COPY --from=build /src/build/sample.tar build/
COPY --from=build /src/build/guestbook/bases.tar build/guestbook/
COPY examples/guestbook examples/guestbook
COPY test/demo test/demo
ENV PATH=/opt/meshd/bin:$PATH DOCKER_HOST=unix:///run/meshd/lab/node1/meshd.sock
# The engines of the nodes cannot mount layers on overlayfs.
VOLUME /var/lib/meshd-lab
ENTRYPOINT ["tini", "-g", "--", "/opt/meshd/test/demo/entry.sh"]
CMD ["sh", "-c", "test/demo/demo.sh && exec sleep infinity"]
