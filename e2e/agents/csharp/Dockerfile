# ASP.NET Core and the agent. The build context is the result of `harness.dotnet.ensure_with_runtime`.
FROM debian:bookworm-slim
COPY dotnet /opt/dotnet
COPY app /app
# The diagnostics socket would need a writable /tmp.
ENV ASPNETCORE_HTTP_PORTS=8080 DOTNET_EnableDiagnostics=0
WORKDIR /app
USER 65532:65532
EXPOSE 8080
CMD ["/opt/dotnet/dotnet", "Agent.dll"]
