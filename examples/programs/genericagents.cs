// An agent for examples/genericagents.yaml. See docs/how-to/frameworks/genericagents.md.

using System.Text.Json.Nodes;
using Agent.Core;
using Agent.Core.Models;

var builder = WebApplication.CreateBuilder(args);
builder.Configuration.AddJsonFile("/etc/agentscaler/appsettings.json", optional: true);
var settings = builder.Configuration;
var app = builder.Build();

var connections = settings.GetValue("Performance:ConnectionPoolSize", 100);
var model = new HttpClient(new SocketsHttpHandler { MaxConnectionsPerServer = connections })
{
    BaseAddress = new Uri(settings["OPENAI_BASE_URL"] + "/"),
    Timeout = Timeout.InfiniteTimeSpan, // the agent's own timeout applies
};
model.DefaultRequestHeaders.Authorization = new("Bearer", settings["OPENAI_API_KEY"]);

app.MapPost("/run", async (Body body, CancellationToken aborted) =>
{
    await using var agent = new Clerk(model);
    await agent.InitializeAsync(new AgentConfiguration(), aborted);
    // ExecuteAsync does not throw if a run fails.
    var result = await agent.ExecuteAsync(new AgentRequest { Payload = body.Question }, aborted);
    return result.IsSuccess ? Results.Ok(result.Data) : Results.Problem(result.ErrorMessage, statusCode: 502);
});

app.MapGet("/health", () => "ok");
app.Run("http://*:8080");

record Body(string Question);

class Clerk(HttpClient model) : BaseAgent("clerk", "Answers questions.")
{
    protected override async Task<AgentResult> ExecuteInternalAsync(AgentRequest request, CancellationToken stop)
    {
        var messages = new[] { new { role = "user", content = request.Payload } };
        var call = new { model = "gpt-4o", temperature = 0, messages };
        using var response = await model.PostAsJsonAsync("chat/completions", call, stop);
        var completion = await response.EnsureSuccessStatusCode().Content.ReadFromJsonAsync<JsonNode>(stop);
        return AgentResult.CreateSuccess((string?)completion?["choices"]?[0]?["message"]?["content"]);
    }
}
