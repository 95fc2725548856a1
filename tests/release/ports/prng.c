/* The bcryptprimitives.dll that Wine 8 lacks and Rust's standard library imports. For tests only. */
unsigned char SystemFunction036(void *bytes, unsigned long length);

__declspec(dllexport) int ProcessPrng(void *bytes, unsigned long long length) {
    return SystemFunction036(bytes, length);
}
