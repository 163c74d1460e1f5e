# One static binary. The build context is the output directory of `CGO_ENABLED=0 go build .`.
FROM scratch
COPY openai-go-agent /
USER 65532:65532
EXPOSE 8080
CMD ["/openai-go-agent"]
