/**
 * Defines the errors of the etcd API. Clients compare the status code and the text with those of
 * etcd, so both are part of the protocol.
 */

/** The status codes of gRPC that the server uses (https://grpc.io/docs/guides/status-codes/). */
export const GRPC_STATUS = {
  canceled: 1,
  unknown: 2,
  invalidArgument: 3,
  deadlineExceeded: 4,
  notFound: 5,
  permissionDenied: 7,
  resourceExhausted: 8,
  failedPrecondition: 9,
  outOfRange: 11,
  unimplemented: 12,
  internal: 13,
  unavailable: 14,
} as const;

/** A value of {@link GRPC_STATUS}. */
export type GrpcStatus = (typeof GRPC_STATUS)[keyof typeof GRPC_STATUS];

const ERRORS = {
  emptyKey: [GRPC_STATUS.invalidArgument, "key is not provided"],
  keyNotFound: [GRPC_STATUS.invalidArgument, "key not found"],
  valueProvided: [GRPC_STATUS.invalidArgument, "value is provided"],
  leaseProvided: [GRPC_STATUS.invalidArgument, "lease is provided"],
  tooManyOperations: [GRPC_STATUS.invalidArgument, "too many operations in txn request"],
  duplicateKey: [GRPC_STATUS.invalidArgument, "duplicate key given in txn request"],
  invalidSortOption: [GRPC_STATUS.invalidArgument, "invalid sort option"],
  requestTooLarge: [GRPC_STATUS.invalidArgument, "request is too large"],
  compacted: [GRPC_STATUS.outOfRange, "mvcc: required revision has been compacted"],
  futureRevision: [GRPC_STATUS.outOfRange, "mvcc: required revision is a future revision"],
  noSpace: [GRPC_STATUS.resourceExhausted, "mvcc: database space exceeded"],
  tooManyRequests: [GRPC_STATUS.resourceExhausted, "too many requests"],
  leaseNotFound: [GRPC_STATUS.notFound, "requested lease not found"],
  leaseExists: [GRPC_STATUS.failedPrecondition, "lease already exists"],
  leaseTtlTooLarge: [GRPC_STATUS.outOfRange, "too large lease TTL"],
  permissionDenied: [GRPC_STATUS.permissionDenied, "permission denied"],
  authNotEnabled: [GRPC_STATUS.failedPrecondition, "authentication is not enabled"],
  noLeader: [GRPC_STATUS.unavailable, "no leader"],
  timeout: [GRPC_STATUS.unavailable, "request timed out"],
  stopped: [GRPC_STATUS.unavailable, "server stopped"],
} as const;

/** The name of an error that etcd defines. */
export type EtcdErrorName = keyof typeof ERRORS;

/** The failure of a call, as the client receives it. */
export class EtcdError extends Error {
  override readonly name = "EtcdError";
  readonly status: GrpcStatus;

  constructor(status: GrpcStatus, message: string) {
    super(message);
    this.status = status;
  }
}

/** Returns one of the errors that etcd defines, with etcd's status code and text. */
export function etcdError(name: EtcdErrorName): EtcdError {
  const [status, text] = ERRORS[name];
  return new EtcdError(status, `etcdserver: ${text}`);
}

/** Returns the error for a call that has reached the timeout that its client has set. */
export function deadlineError(): EtcdError {
  return new EtcdError(GRPC_STATUS.deadlineExceeded, "context deadline exceeded");
}

/** Returns the error for a feature that this server lacks. `advice` names the alternative. */
export function unsupportedError(feature: string, advice: string): EtcdError {
  const message = `raft's etcd server does not support ${feature}. ${advice}`;
  return new EtcdError(GRPC_STATUS.unimplemented, message);
}
