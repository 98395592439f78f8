# The image of a raft node and its commands. In the repository's root, after `npm run build`:
#   docker build --tag raft --file build/container/Dockerfile build
ARG BASE_IMAGE=debian:12.12-slim@sha256:d5d3f9c23164ea16f31852f95bd5959aad1c5e854332fe00f7b3a20fcc9f635c
FROM ${BASE_IMAGE}

# A new named volume takes the owner and mode of the directory on which it is mounted.
RUN echo 'raft:x:10001:10001::/data:/usr/sbin/nologin' >>/etc/passwd \
  && echo 'raft:x:10001:' >>/etc/group \
  && install -d -o raft -g raft -m 700 /data /key /certs

# The path of a Linux executable, relative to the folder build.
ARG EXECUTABLE=out/raft
COPY ${EXECUTABLE} /usr/local/bin/raft
COPY container/raft-ready /usr/local/bin/
USER 10001:10001
# Fail the build if the executable is for another platform.
RUN ["raft", "version"]

# A node stores its data in /data/raft/CLUSTER/ID, where commands such as `raft verify` find it.
ENV XDG_STATE_HOME=/data RAFT_HTTP=0.0.0.0:8080
WORKDIR /data
HEALTHCHECK --interval=5s --timeout=4s --start-period=2m CMD ["raft-ready"]
ENTRYPOINT ["raft"]
CMD ["up"]
