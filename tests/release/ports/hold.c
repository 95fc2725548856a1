/* Holds a file open without sharing it, as an office program does, until a line arrives on standard input. */
#include <share.h>
#include <stdio.h>

int main(int count, char **arguments) {
    if (count != 2 || !_fsopen(arguments[1], "r+", _SH_DENYRW)) return 1;
    puts("held");
    fflush(stdout);
    getchar();
    return 0;
}
