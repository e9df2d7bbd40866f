// System calls for file descriptors that Swift can't make, because they need macros or variable arguments.
// Each returns -1 and sets errno when it fails.

/// Copies a descriptor of another process. It needs Linux 5.6, and the right to trace that process.
int descriptor_copy(int process, int descriptor);

/// Sends a descriptor over a connected Unix socket. Returns 0.
int descriptor_send(int connection, int descriptor);

/// Returns the next descriptor, or -1 at the end of the connection.
int descriptor_receive(int connection);
