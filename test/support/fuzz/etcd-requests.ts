/** Provides valid requests of etcd's API, as the bytes of a connection. The fuzzers mutate them. */

import { encodeJson } from "../../../src/kv/etcd/transport/codecs.ts";
import { encodeGrpcMessage } from "../../../src/kv/etcd/transport/framing.ts";
import { TxnRequestSchema } from "../../../src/formats/kv/proto/etcd_pb.ts";
import {
  grpcHeadersFrame,
  grpcMessage,
  HTTP2_PREFACE,
  http2Frame,
  httpPost,
} from "../etcd/transport-fixture.ts";

const key = Buffer.from("key");
const TXN = {
  compare: [{ key, target: 4, lease: -(2n ** 62n) }],
  success: [{ requestTxn: { failure: [{ requestRange: { key, limit: 300, keysOnly: true } }] } }],
  failure: [{ requestPut: { key, value: key } }],
};

/** A nested transaction as a gRPC message. */
export const GRPC_TXN = encodeGrpcMessage(TxnRequestSchema, TXN);

/** The same transaction in JSON. */
export const JSON_TXN = JSON.stringify(encodeJson(TxnRequestSchema, TXN));

/** An HTTP/2 connection with several gRPC calls, of which the client cancels the first. */
export const GRPC_CONNECTION = Buffer.concat([
  HTTP2_PREFACE,
  ...[grpcHeadersFrame(1, "KV/Txn"), http2Frame(0, 1, 1, GRPC_TXN)],
  ...[grpcHeadersFrame(3, "Watch/Watch"), http2Frame(0, 0, 3, grpcMessage("0a00"))],
  ...[grpcHeadersFrame(5, "KV/Range"), http2Frame(0, 1, 5, grpcMessage())],
  ...[grpcHeadersFrame(7, "Auth/UserAdd"), http2Frame(3, 0, 1, Buffer.of(0, 0, 0, 8))],
]);

/** An HTTP/1 connection with several requests of the JSON API. */
export const JSON_CONNECTION = Buffer.from(
  `GET /readyz?verbose HTTP/1.0\r\nConnection: keep-alive\r\n\r\n${httpPost("/v3/kv/txn", JSON_TXN)}` +
    httpPost("/v3/kv/range", "{}") +
    "POST /v3/watch HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n",
);
