// An agent for examples/aiagentsharp.yaml. See docs/how-to/frameworks/aiagentsharp.md.

using System.Text.Json;
using System.Threading.Channels;
using AIAgentSharp;
using AIAgentSharp.Agents;
using AIAgentSharp.Mistral;

var builder = WebApplication.CreateBuilder(args);
var settings = builder.Configuration;
var app = builder.Build();

var client = new MistralLlmClient(new MistralConfiguration
{
    ApiKey = settings["OPENAI_API_KEY"]!,
    ApiBaseUrl = settings["OPENAI_BASE_URL"] + "/",
    Model = "gpt-4o",
});
ITool[] tools = [new Lookup()];
var config = new AgentConfiguration { MaxTurns = 10, UseFunctionCalling = false };

Agent NewAgent() => new(client, new MemoryAgentStateStore(), config: config);

app.MapPost("/run", async (Body body, CancellationToken aborted) =>
{
    // RunAsync does not throw if a run fails.
    var result = await NewAgent().RunAsync(Guid.NewGuid().ToString(), body.Question, tools, aborted);
    return result.Succeeded ? Results.Ok(result.FinalOutput) : Results.Problem(result.Error, statusCode: 502);
});

app.MapPost("/stream", async (Body body, HttpResponse response, CancellationToken aborted) =>
{
    var events = Channel.CreateUnbounded<object>();
    var agent = NewAgent();
    agent.LlmChunkReceived += (_, sent) => events.Writer.TryWrite(new { type = "delta", text = sent.Chunk.Content });
    _ = agent.RunAsync(Guid.NewGuid().ToString(), body.Question, tools, aborted).ContinueWith(run =>
    {
        var result = run.IsCompletedSuccessfully ? run.Result : null;
        events.Writer.TryWrite(result is { Succeeded: true }
            ? new { type = "done", text = result.FinalOutput }
            : new { type = "error", text = result?.Error });
        events.Writer.Complete();
    });
    response.ContentType = "text/event-stream";
    await foreach (var each in events.Reader.ReadAllAsync(aborted))
        await response.WriteAsync($"data: {JsonSerializer.Serialize(each)}\n\n", aborted);
});

app.MapGet("/health", () => "ok");
app.Run("http://*:8080");

record Body(string Question);

record LookupParameters(string Key);

class Lookup : BaseTool<LookupParameters, string>
{
    public override string Name => "lookup";
    public override string Description => "Fetches the document with a key.";

    protected override Task<string> InvokeTypedAsync(LookupParameters parameters, CancellationToken ct = default) =>
        Task.FromResult($"The document {parameters.Key}");
}
