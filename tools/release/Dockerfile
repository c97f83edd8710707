# After "make release": DOCKER_BUILDKIT=1 docker build -t ha-dispatcher dist
FROM scratch
# Only BuildKit sets this.
ARG TARGETARCH
ADD image_${TARGETARCH}.tar /

# Drivers run as this user on the agents.
ENV USER=ha-dispatcher
ENV HOME=/var/lib/ha-dispatcher
USER 65532:65532
WORKDIR /var/lib/ha-dispatcher
VOLUME /var/lib/ha-dispatcher
EXPOSE 6066 7077 7177 8081
ENTRYPOINT ["/ha-dispatcher"]
CMD ["serve", "--config", "/etc/ha-dispatcher/ha-dispatcher.conf"]
