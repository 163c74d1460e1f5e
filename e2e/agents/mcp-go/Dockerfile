# One static binary. The build context is the output directory of `CGO_ENABLED=0 go build .`.
FROM scratch
COPY mcp-go-agent /
USER 65532:65532
EXPOSE 8000
CMD ["/mcp-go-agent"]
