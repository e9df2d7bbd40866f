#define _GNU_SOURCE
#include "CDescriptors.h"

#include <errno.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

int descriptor_copy(int process, int descriptor) {
    int handle = (int)syscall(SYS_pidfd_open, process, 0);
    if (handle < 0) return -1;
    int copy = (int)syscall(SYS_pidfd_getfd, handle, descriptor, 0);
    int error = errno;
    close(handle);
    errno = error;
    return copy;
}

// One byte, with room for one descriptor beside it.
struct envelope {
    char byte;
    struct iovec data;
    struct msghdr message;
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))];
};

static void prepare(struct envelope *it) {
    memset(it, 0, sizeof *it);
    it->data = (struct iovec){.iov_base = &it->byte, .iov_len = 1};
    it->message = (struct msghdr){
        .msg_iov = &it->data, .msg_iovlen = 1, .msg_control = it->control, .msg_controllen = sizeof it->control};
}

int descriptor_send(int connection, int descriptor) {
    struct envelope it;
    prepare(&it);
    struct cmsghdr *header = CMSG_FIRSTHDR(&it.message);
    header->cmsg_level = SOL_SOCKET;
    header->cmsg_type = SCM_RIGHTS;
    header->cmsg_len = CMSG_LEN(sizeof descriptor);
    memcpy(CMSG_DATA(header), &descriptor, sizeof descriptor);
    return sendmsg(connection, &it.message, MSG_NOSIGNAL) == 1 ? 0 : -1;
}

int descriptor_receive(int connection) {
    struct envelope it;
    prepare(&it);
    if (recvmsg(connection, &it.message, MSG_CMSG_CLOEXEC) != 1) return -1;
    struct cmsghdr *header = CMSG_FIRSTHDR(&it.message);
    int descriptor = -1;
    if (header && header->cmsg_level == SOL_SOCKET && header->cmsg_type == SCM_RIGHTS &&
        header->cmsg_len == CMSG_LEN(sizeof descriptor)) {
        memcpy(&descriptor, CMSG_DATA(header), sizeof descriptor);
    }
    return descriptor;
}
