/** Defines the flags that configure client connections (stream limit and keepalive), with the same names as in etcd. */
import { durationMs, durationProblem } from '@flotilla/base';
import type { OptionTable, OptionValues } from '@flotilla/base';
import type { RpcServerOptions } from '@flotilla/wire';

const duration = { kind: 'string', check: durationProblem, placeholder: 'DURATION' } as const;

export const connectionOptionTable = {
  'max-concurrent-streams': {
    kind: 'integer',
    min: 1,
    max: 2 ** 32 - 1,
    help: 'Maximum concurrent streams per client connection. Default: 100000',
  },
  'grpc-keepalive-min-time': {
    ...duration,
    default: '5s',
    help: 'Minimum interval between client pings; a client that repeatedly pings faster is disconnected',
  },
  'grpc-keepalive-interval': {
    ...duration,
    default: '2h0m0s',
    help: 'Ping a client after this much idle time; 0 disables it',
  },
  'grpc-keepalive-timeout': {
    ...duration,
    default: '20s',
    help: 'Time to wait for a ping response before closing the connection; 0 disables it',
  },
} as const satisfies OptionTable;

export type ConnectionSettings = Pick<
  RpcServerOptions,
  'maxConcurrentStreams' | 'minPingIntervalMs' | 'keepaliveMs' | 'keepaliveTimeoutMs'
>;

/**
 * The largest delay that a Node.js timer accepts, in milliseconds. It stands for "never" when keepalive pings are
 * disabled.
 */
const neverMs = 2 ** 31 - 1;

/**
 * Converts the connection flags to options of the gRPC server.
 * @param values flag values that have already been validated
 */
export function connectionSettings(values: OptionValues<typeof connectionOptionTable>): ConnectionSettings {
  const ms = (name: 'grpc-keepalive-interval' | 'grpc-keepalive-timeout'): number => durationMs(values[name]) ?? 0;
  // As in etcd, pings are off if either value is 0.
  const pings = ms('grpc-keepalive-interval') > 0 && ms('grpc-keepalive-timeout') > 0;
  return {
    maxConcurrentStreams: values['max-concurrent-streams'],
    minPingIntervalMs: durationMs(values['grpc-keepalive-min-time']) ?? 0,
    keepaliveMs: pings ? Math.min(ms('grpc-keepalive-interval'), neverMs) : neverMs,
    keepaliveTimeoutMs: pings ? Math.min(ms('grpc-keepalive-timeout'), neverMs) : neverMs,
  };
}
