// Preloaded into programs that use RDMA, it makes verbs fail.
//
// /tmp/failing-verb holds "NAME N": that verb fails once after N calls, or with -1 always. /tmp/failed-verb appears
// when it does. With SMALL_CARD set, the device is like an iWARP card: three scatter entries, no shared receive queue,
// and nothing but plain sends. /tmp/longest-burst holds the most messages with data that were sent between two polls.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <rdma/rdma_cma.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#undef ibv_reg_mr
#define FAULT_FILE "/tmp/failing-verb"
#define SMALL_SGE 3
#define REAL(name) ((typeof(&name))dlsym(RTLD_NEXT, #name))

static int is_small(void) { return getenv("SMALL_CARD") != NULL; }

static int fails(const char *verb) {
    char name[64];
    int after;
    FILE *file = fopen(FAULT_FILE, "r");
    if (!file) return 0;
    int is_it = fscanf(file, "%63s %d", name, &after) == 2 && strcmp(name, verb) == 0;
    fclose(file);
    if (!is_it) return 0;
    file = fopen(after > 0 ? FAULT_FILE : "/tmp/failed-verb", "w");
    fprintf(file, "%s %d", verb, after - 1);
    fclose(file);
    if (after == 0) unlink(FAULT_FILE);
    errno = EIO;
    return after <= 0;
}

#define WRAP(type, name, failure, parameters, arguments) \
    type name parameters { return fails(#name) ? failure : REAL(name) arguments; }

WRAP(struct rdma_event_channel *, rdma_create_event_channel, NULL, (void), ())
WRAP(int, rdma_create_id, -1, (struct rdma_event_channel *c, struct rdma_cm_id **i, void *x, enum rdma_port_space s),
     (c, i, x, s))
WRAP(int, rdma_bind_addr, -1, (struct rdma_cm_id *i, struct sockaddr *a), (i, a))
WRAP(int, rdma_listen, -1, (struct rdma_cm_id *i, int n), (i, n))
WRAP(int, rdma_resolve_addr, -1, (struct rdma_cm_id *i, struct sockaddr *s, struct sockaddr *d, int t), (i, s, d, t))
WRAP(int, rdma_resolve_route, -1, (struct rdma_cm_id *i, int t), (i, t))
WRAP(int, rdma_migrate_id, -1, (struct rdma_cm_id *i, struct rdma_event_channel *c), (i, c))
WRAP(int, rdma_connect, -1, (struct rdma_cm_id *i, struct rdma_conn_param *p), (i, p))
WRAP(int, rdma_accept, -1, (struct rdma_cm_id *i, struct rdma_conn_param *p), (i, p))
WRAP(struct ibv_pd *, ibv_alloc_pd, NULL, (struct ibv_context *c), (c))
WRAP(struct ibv_mr *, ibv_reg_mr, NULL, (struct ibv_pd *p, void *a, size_t n, int f), (p, a, n, f))
WRAP(struct ibv_cq *, ibv_create_cq, NULL, (struct ibv_context *c, int n, void *x, struct ibv_comp_channel *h, int v),
     (c, n, x, h, v))
WRAP(struct ibv_srq *, ibv_create_srq, NULL, (struct ibv_pd *p, struct ibv_srq_init_attr *a), (p, a))
WRAP(int, ibv_modify_qp, EIO, (struct ibv_qp *q, struct ibv_qp_attr *a, int m), (q, a, m))

int ibv_query_device(struct ibv_context *context, struct ibv_device_attr *limits) {
    int result = fails("ibv_query_device") ? EIO : REAL(ibv_query_device)(context, limits);
    if (is_small()) limits->max_sge = SMALL_SGE, limits->max_srq = 0;
    return result;
}

int rdma_create_qp(struct rdma_cm_id *id, struct ibv_pd *pd, struct ibv_qp_init_attr *wanted) {
    int is_too_much = wanted->srq || wanted->cap.max_send_sge > SMALL_SGE || wanted->cap.max_inline_data > 48;
    if (is_small() && is_too_much) return errno = EINVAL, -1;
    return fails("rdma_create_qp") ? -1 : REAL(rdma_create_qp)(id, pd, wanted);
}

// The remaining verbs are called through the context.
static struct ibv_context_ops real;

static __thread int burst, longest_burst;

static void count_burst(struct ibv_send_wr *request) {
    for (; request; request = request->next) burst += request->num_sge > 0;
    if (burst <= longest_burst) return;
    longest_burst = burst;
    FILE *file = fopen("/tmp/longest-burst", "w");
    fprintf(file, "%d", burst);
    fclose(file);
}

static int post_send(struct ibv_qp *q, struct ibv_send_wr *w, struct ibv_send_wr **bad) {
    count_burst(w);
    return (is_small() && w->opcode != IBV_WR_SEND) || fails("post_send") ? EINVAL : real.post_send(q, w, bad);
}
static int post_srq_recv(struct ibv_srq *q, struct ibv_recv_wr *w, struct ibv_recv_wr **bad) {
    return fails("post_srq_recv") ? EIO : real.post_srq_recv(q, w, bad);
}
static int poll_cq(struct ibv_cq *q, int n, struct ibv_wc *done) {
    burst = 0;
    return fails("poll_cq") ? -1 : real.poll_cq(q, n, done);
}
static int req_notify_cq(struct ibv_cq *q, int solicited) {
    return fails("req_notify_cq") ? EIO : real.req_notify_cq(q, solicited);
}

struct ibv_comp_channel *ibv_create_comp_channel(struct ibv_context *context) {
    if (context->ops.post_send != post_send) {
        real = context->ops;
        context->ops.post_send = post_send, context->ops.post_srq_recv = post_srq_recv;
        context->ops.poll_cq = poll_cq, context->ops.req_notify_cq = req_notify_cq;
    }
    return fails("ibv_create_comp_channel") ? NULL : REAL(ibv_create_comp_channel)(context);
}
