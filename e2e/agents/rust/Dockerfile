# One static binary. The build context is the output directory of `cargo build --release`.
FROM scratch
COPY rust-agent /
USER 65532:65532
EXPOSE 8080
CMD ["/rust-agent"]
