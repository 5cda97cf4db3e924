/**
 * Records the metrics of the DNS server. They have the names of CoreDNS's `prometheus` plugin, and the labels of a
 * CoreDNS that has one server block for all zones.
 */
import type { Clock } from '@flotilla/base';
import { type Metrics, exponentialBuckets } from '@flotilla/base/metrics';
import { responseCodeBits } from '../protocol/message.ts';
import { type Responder, isQuery } from './responder.ts';

const headerBytes = 12;
const types: Readonly<Record<number, string>> = {
  1: 'A',
  2: 'NS',
  5: 'CNAME',
  6: 'SOA',
  12: 'PTR',
  15: 'MX',
  16: 'TXT',
  28: 'AAAA',
  33: 'SRV',
  65: 'HTTPS',
  255: 'ANY',
};
const codes = ['NOERROR', 'FORMERR', 'SERVFAIL', 'NXDOMAIN', 'NOTIMP', 'REFUSED'];

export interface ResponderMetricsOptions {
  readonly metrics: Metrics;
  readonly port: number;
  readonly clock: Clock;
}

export function withMetrics(responder: Responder, { metrics, port, clock }: ResponderMetricsOptions): Responder {
  const labels = ['server', 'zone', 'view'] as const;
  const block = [`dns://:${port}`, '.', ''] as const;
  const requests = metrics.counter({
    name: 'coredns_dns_requests_total',
    help: 'Queries by protocol, IP family and type.',
    labels: [...labels, 'proto', 'family', 'type'],
  });
  const responses = metrics.counter({
    name: 'coredns_dns_responses_total',
    help: 'Responses by code.',
    labels: [...labels, 'rcode'],
  });
  const durations = metrics
    .histogram({
      name: 'coredns_dns_request_duration_seconds',
      help: 'Time to answer a query, in seconds.',
      labels,
      buckets: exponentialBuckets({ start: 0.00025, factor: 2, count: 16 }),
    })
    .with(...block);
  const responded = (reply: Buffer | undefined, startedMs: number): Buffer | undefined => {
    if (!reply) return undefined;
    const code = reply.readUInt8(3) & responseCodeBits;
    responses.with(...block, codes[code] ?? String(code)).add();
    durations.observe((clock.monotonicMs() - startedMs) / 1000);
    return reply;
  };
  return {
    respond(message, client) {
      const startedMs = clock.monotonicMs();
      const family = client.address.includes('.') ? '1' : '2';
      if (isQuery(message)) requests.with(...block, client.protocol, family, typeOf(message)).add();
      const reply = responder.respond(message, client);
      return reply instanceof Promise ? reply.then((late) => responded(late, startedMs)) : responded(reply, startedMs);
    },
  };
}

/**
 * Returns the record type that a query asks for, as a metric label. The type comes after the name, which is a sequence
 * of length-prefixed labels.
 */
function typeOf(query: Buffer): string {
  let end = headerBytes;
  for (let length = query[end] ?? 0; length !== 0; length = query[end] ?? 0) end += length + 1;
  return (end + 3 <= query.length ? types[query.readUInt16BE(end + 1)] : undefined) ?? 'other';
}
