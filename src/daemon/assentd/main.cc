#include "daemon/assentd/program.h"

int main(int argc, char** argv) { return assent::assentd_main(argc, argv); }
