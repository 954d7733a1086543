#!/bin/bash
# A program uses CLI11 to read one argument into a std::string, and its user passes a nested JSON
# array.
#
# Expected: the string equals the argument, as it does with CLI11 2.1.2.
# Actual: if the argument is enclosed in double brackets and consists of pairs of equal characters,
# CLI11 removes one character of each pair, without an error. It treats the argument as an escaped
# form of its own list syntax, although the option is not a list. The result is often valid JSON
# with another meaning.
#
# Seen with CLI11 2.6.2 (conda-forge) on 2026-12-28:
#   [[12]] becomes [[12]]
#   [[11]] becomes [1]
#   [[1100]] becomes [10]
#   [[]] becomes []
#
# Requires micromamba and g++.
# Exit code: 0 if reproduced, 1 if the behaviour has changed, 2 if the script could not run.
set -u
work=$(mktemp -d) || exit 2
trap 'rm -rf "$work"' EXIT
cd "$work" || exit 2

micromamba create -qy -p "$work/root" -c conda-forge --no-deps cli11=2.6.2 >/dev/null || exit 2
g++ -std=c++17 -Iroot/include -o parse -x c++ - <<'END' || exit 2
#include <CLI/CLI.hpp>
#include <iostream>

int main(int argc, char** argv) {
    CLI::App app;
    std::string value;
    app.add_option("VALUE", value);
    app.parse(argc, argv);
    std::cout << argv[1] << " becomes " << value << "\n";
}
END

for argument in '[[12]]' '[[11]]' '[[1100]]' '[[]]'; do ./parse "$argument"; done | tee seen
diff - seen <<'END'
[[12]] becomes [[12]]
[[11]] becomes [1]
[[1100]] becomes [10]
[[]] becomes []
END
