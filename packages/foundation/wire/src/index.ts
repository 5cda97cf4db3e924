/**
 * The public API of the wire package: protobuf messages, service tables, and the gRPC server and client that use them.
 */
export { authpb, etcdserverpb, flotilla, grpc, mvccpb, v3electionpb, v3lockpb } from '../gen/wire.js';
export type { ChannelContext, ChannelTls, RenewableTls } from './sockets/channel-socket.ts';
export {
  type CallOptions,
  type Channel,
  type ChannelOptions,
  type GrpcEngine,
  type ConnectLimits,
  type ServiceClient,
  connectService,
  grpcEngines,
  hasAnswered,
  openChannel,
} from './client.ts';
export type { HttpHandler, HttpRequest, HttpResponse } from './rpc/http-exchange.ts';
export {
  type FrontProxies,
  type FrontProxySettings,
  frontProxies,
  frontProxyNames,
  frontProxyOptionTable,
} from './http/front-proxies.ts';
export { type DistinctHeaders, headerExtra } from './http/header-extra.ts';
export { type UpgradeListener, asksForWebSocket, listenForUpgrades } from './http/upgrades.ts';
export { answerPings } from './http/web-socket-pings.ts';
export { sendOnChannel, splitIntoPayloads } from './http/web-socket-streams.ts';
export { type ClientStream, type StreamOptions, openStream } from './grpc/client-stream.ts';
export { clampInteger, fromId, fromUnsignedId, toId, toSafeInteger } from './integers.ts';
export { isTlsSocket, oneHandshake, shownCertificate } from './sockets/tls-socket.ts';
export { createReflectionHandler, reflectionServices } from './reflection.ts';
export { largestMessageBytes } from './rpc/message-size.ts';
export { toPushHandler, runPushed } from './rpc/push-form.ts';
export type { CallObserver, RpcServer, RpcServerOptions } from './rpc/server.ts';
export { type RpcServerKind, createRpcServer, rpcServerKinds } from './server.ts';
export {
  type BidiMethod,
  type CallContext,
  type ClientCertificate,
  type Codec,
  Encoded,
  type HandlerOf,
  type Handlers,
  type Method,
  Paced,
  type PieceSink,
  Pushed,
  type RequestStream,
  type EncodedRun,
  type ResponseSink,
  type ServiceTable,
  type UnaryHandler,
  type UnaryMethod,
  pushStreamHandler,
  serverStream,
} from './rpc/service.ts';
export {
  authService,
  clusterService,
  electionService,
  flotillaElectionService,
  flotillaLeaseService,
  healthService,
  kvService,
  leaseService,
  lockService,
  maintenanceService,
  resourcesService,
  watchService,
} from './services.ts';
export { RpcError, StatusCode, type Trailers, isRpcError } from './rpc/status.ts';
