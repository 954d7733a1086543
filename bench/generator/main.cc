// The entry point of assent-bench.
#include "kv_target.h"
#include "run.h"

int main(int argc, char** argv) {
    return assent::bench::run({argv + 1, argv + argc}, assent::bench::make_kv_target);
}
