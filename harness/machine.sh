#!/bin/sh
# Report missing prerequisites before anything is built: machine.sh PYTHON setup|run|test
python=$1
lacking=0

lack() { # message, then the package name for Debian and Ubuntu, for Fedora, and for Homebrew
  if command -v apt-get >/dev/null; then how="apt-get install $2"
  elif command -v dnf >/dev/null; then how="dnf install $3"
  elif command -v brew >/dev/null; then how="brew install $4"
  else how="install $3"
  fi
  echo "$1 To install it: $how" >&2
  lacking=1
}

case $2 in
setup)
  version=$("$python" -c 'import sys; print("%d.%d" % sys.version_info[:2])' 2>/dev/null)
  # The upper bound is the newest version for which all locked packages have wheels.
  if ! "$python" -c 'import sys; sys.exit(not (3, 11) <= sys.version_info < (3, 16))' 2>/dev/null; then
    lack "Python 3.11 to 3.15 is required, but $python is ${version:-missing}. Select another one with make PYTHON=python3.13." \
      "python3 python3-venv (Ubuntu 22.04: python3.11 python3.11-venv)" python3.13 python@3.13
  elif ! "$python" -c 'import ensurepip, venv' 2>/dev/null; then
    lack "Python's venv package (with ensurepip) is required." "python$version-venv" python3 python3
  fi
  ;;
*)
  if [ "$(uname -s)" != Linux ]; then
    echo "The demo, the tests and the benchmark require Linux. Use a virtual machine, for example. make check works on this system." >&2
    lacking=1
  elif [ "$2" = test ] && ! command -v openssl >/dev/null; then
    lack "The tests require openssl to create certificates." openssl openssl openssl
  fi
  ;;
esac
exit $lacking
