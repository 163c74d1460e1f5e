// An agent in C#: it calls a model and returns the model's response.
using System;
using System.Net;
using System.Text;
using System.Threading.Tasks;
using Mono.Unix;
using Mono.Unix.Native;

static class Agent
{
    const string Request =
        "{\"model\": \"gpt-4o\", \"messages\": [{\"role\": \"user\", \"content\": \"What is the weather in Lisbon?\"}]}";

    static async Task<string> Ask()
    {
        using (var client = new WebClient())
        {
            client.Headers["Authorization"] = "Bearer " + Environment.GetEnvironmentVariable("OPENAI_API_KEY");
            client.Headers["Content-Type"] = "application/json";
            var address = Environment.GetEnvironmentVariable("OPENAI_BASE_URL") + "/chat/completions";
            return await client.UploadStringTaskAsync(address, Request);
        }
    }

    static async void Answer(HttpListenerContext context)
    {
        var text = "ok";
        try
        {
            if (context.Request.HttpMethod == "POST") text = await Ask();
        }
        catch (WebException error)
        {
            context.Response.StatusCode = 502;
            text = error.Message;
        }
        context.Response.Close(Encoding.UTF8.GetBytes(text), false);
    }

    static async void Serve()
    {
        var listener = new HttpListener();
        listener.Prefixes.Add("http://*:8080/");
        listener.Start();
        while (true) Answer(await listener.GetContextAsync());
    }

    static void Main()
    {
        ServicePointManager.DefaultConnectionLimit = 100; // else two calls at a time
        Serve();
        new UnixSignal(Signum.SIGTERM).WaitOne();
        Syscall._exit(0); // Mono's own way out waits for its thread pool, at times for ever
    }
}
