// The main function of assentctl. It is separate so that tests can link the rest of the program.
#include "admin/assentctl/program.h"

int main(int argc, char** argv) { return assent::ctl::run_assentctl(argc, argv, PKGLIBEXECDIR); }
