# Debian's Mono and the agent. The build context is the output directory of `mcs -r:Mono.Posix Agent.cs`.
FROM debian:bookworm-slim
RUN apt-get update -qq && \
    DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
      mono-runtime libmono-posix4.0-cil libmono-system-core4.0-cil && \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/*
COPY *.exe /agent.exe
USER 65532:65532
EXPOSE 8080
CMD ["mono", "/agent.exe"]
