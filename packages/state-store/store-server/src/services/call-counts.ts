/**
 * Records the standard `grpc_server_*` metrics for the calls of a method: counts always, and latencies if extensive
 * metrics are enabled.
 */
import type { Tally } from '@flotilla/base/metrics';
import { type CallObserver, type Method, StatusCode } from '@flotilla/wire';
import type { StoreMetrics } from '../metrics/metrics.ts';
import { clientVersionKey } from './client-version.ts';

/** Maximum number of distinct client versions used as label values. Further versions are counted as `unknown`. */
const maxClientVersions = 100;

const grpcTypes = { unary: 'unary', serverStream: 'server_stream', bidi: 'bidi_stream' } as const;

/** The gRPC status names as Go spells them, for the `grpc_code` label: `NotFound`, and `Canceled` with a single l. */
const codeNames: ReadonlyMap<StatusCode, string> = new Map([
  ...Object.entries(StatusCode).map(([name, status]) => [status, camelCase(name)] as const),
  [StatusCode.OK, 'OK'],
  [StatusCode.CANCELLED, 'Canceled'],
]);

export function countCalls(method: Method, metrics: StoreMetrics): CallObserver {
  const [, service = '', name = ''] = method.path.split('/');
  const labels = [grpcTypes[method.kind], service, name] as const;
  const started = metrics.grpcStarted.with(...labels);
  const tallies: Tally[] = [];
  const handled = (status: StatusCode): Tally =>
    (tallies[status] ??= metrics.grpcHandled.with(...labels, codeNames.get(status) ?? 'Unknown'));
  const ok = handled(StatusCode.OK);
  const handlingSeconds = metrics.grpcHandlingSeconds?.with(...labels);
  const received = metrics.grpcReceived.with(...labels);
  const sent = metrics.grpcSent.with(...labels);
  const versions = clientVersions(method, metrics);
  return {
    started(context) {
      started.add(1);
      if (method.kind !== 'bidi') received.add(1);
      versions.count(context.metadata(clientVersionKey));
      return handlingSeconds && performance.now();
    },
    received: () => received.add(1),
    sent: (count) => sent.add(count),
    ended(status, startedMs) {
      if (startedMs !== undefined) handlingSeconds?.observe((performance.now() - startedMs) / 1000);
      if (status !== StatusCode.OK) return handled(status).add(1);
      ok.add(1);
      if (method.kind === 'unary') sent.add(1);
    },
  };
}

interface ClientVersions {
  count(version: string | undefined): void;
}

/**
 * Counts a method's calls by the API version that the client reports. The counters are cached per method, so that each
 * call needs only one map lookup.
 */
function clientVersions({ kind }: Method, { clientRequests }: StoreMetrics): ClientVersions {
  const type = kind === 'unary' ? 'unary' : 'stream';
  const known = new Map<string, Tally>();
  const tallyOf = (version: string): Tally => clientRequests.with(type, version);
  return {
    count(version = 'unknown') {
      let tally = known.get(version);
      if (!tally) {
        tally = tallyOf(known.size < maxClientVersions ? version : 'unknown');
        if (known.size < maxClientVersions) known.set(version, tally);
      }
      tally.add(1);
    },
  };
}

function camelCase(name: string): string {
  return name
    .split('_')
    .map((word) => word.charAt(0) + word.slice(1).toLowerCase())
    .join('');
}
