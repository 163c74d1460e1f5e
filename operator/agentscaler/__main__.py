"""The `agentscaler` program, also available as `python -m agentscaler`."""

from __future__ import annotations

import atexit
import gc
import sys


def main() -> None:
    """Run the command line. The gate starts in every pod, so it skips the imports of the other commands."""
    if sys.argv[1:3] == ["gate", "--drain"] and len(sys.argv) == 4:
        from agentscaler_gate.drain import begin  # noqa: PLC0415

        # The form that the preStop hook uses: --admin=:15091. The full parser handles any other form.
        option, _, port = sys.argv[3].rpartition(":")
        if option == "--admin=" and port.isdecimal():
            sys.exit(begin(int(port)) or 0)
    # --patch runs on the user's machine and needs the operator's code, so the full command line handles it.
    if sys.argv[1:2] == ["gate"] and not any(word.partition("=")[0] == "--patch" for word in sys.argv[2:]):
        from agentscaler_gate.command import gate  # noqa: PLC0415

        gate(sys.argv[2:])
        return
    from agentscaler_cli.commands import app as cli_app  # noqa: PLC0415

    atexit.register(gc.freeze)  # Otherwise Python searches all imported modules for garbage before it exits.
    cli_app(prog_name="agentscaler")


if __name__ == "__main__":
    main()
