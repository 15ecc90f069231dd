# This makes an image that contains only workq: docker build -f Containerfile -t workq .
# workq needs /proc, which every container engine mounts.
#
# To run a command for each task, copy workq into an image that has the command:
#   COPY --from=workq /usr/bin/workq /usr/bin/workq
FROM docker.io/library/swift:6.3-bookworm AS build
RUN apt-get update && apt-get install --yes --no-install-recommends make librabbitmq-dev libssl-dev pkg-config
WORKDIR /source
COPY . .
RUN make release && mkdir /state

FROM scratch
COPY --from=build /source/.build/release/workq /usr/bin/workq
COPY --from=build /source/packaging/THIRD-PARTY-NOTICES /usr/share/doc/workq/
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY packaging/container /
# A volume that is mounted here gets this owner. STATE_DIRECTORY is not set, because without a volume, the files that show a
# crash would be removed with the container, and a task that crashes its workers would never be parked.
COPY --from=build --chown=65532:65532 /state /var/lib/workq
USER 65532:65532
# Without a shell, workq is PID 1 of the container, so that signals reach it.
ENTRYPOINT ["/usr/bin/workq"]
