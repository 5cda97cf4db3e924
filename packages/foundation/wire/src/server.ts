/** Creates a gRPC server, using either the built-in implementation or grpc-js. */
import { GrpcJsServer } from './grpc-js/server.ts';
import { FlotillaServer } from './grpc/server.ts';
import type { RpcServer, RpcServerOptions } from './rpc/server.ts';

/** The available servers: Flotilla's own, and `@grpc/grpc-js`. */
export const rpcServerKinds = ['flotilla', 'grpc-js'] as const;

export type RpcServerKind = (typeof rpcServerKinds)[number];

export function createRpcServer(kind: RpcServerKind, options: RpcServerOptions = {}): RpcServer {
  return kind === 'flotilla' ? new FlotillaServer(options) : new GrpcJsServer(options);
}
