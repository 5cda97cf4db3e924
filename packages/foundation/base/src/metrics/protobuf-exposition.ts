/**
 * Formats metrics as Prometheus' length-delimited `MetricFamily` messages. Unlike the text format, this one can carry
 * native histograms. The field numbers are those of `io.prometheus.client`.
 */
import { type Metric, type Sample, type SparseBuckets, sparseSchema, sparseZeroThreshold } from './exposition.ts';

export const protobufExpositionType =
  'application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited';

const typeNumbers = { counter: 0, gauge: 1, histogram: 4 };
/** The field of a `Metric` message that has the value, by the type of the metric. */
const valueFields = { gauge: 2, counter: 3, histogram: 7 };

function varint(value: number): Buffer {
  const bytes: number[] = [];
  let rest = value;
  for (; rest >= 128; rest = Math.floor(rest / 128)) bytes.push((rest % 128) | 128);
  return Buffer.of(...bytes, rest);
}

const unsigned = (field: number, value: number): Buffer => Buffer.concat([varint(field * 8), varint(value)]);
const signed = (field: number, value: number): Buffer => unsigned(field, value < 0 ? -2 * value - 1 : 2 * value);
const text = (field: number, value: string): Buffer => message(field, [Buffer.from(value)]);

function double(field: number, value: number): Buffer {
  const bytes = Buffer.alloc(9, field * 8 + 1);
  bytes.writeDoubleLE(value, 1);
  return bytes;
}

function delimited(parts: readonly Buffer[]): Buffer {
  const content = Buffer.concat(parts);
  return Buffer.concat([varint(content.length), content]);
}

function message(field: number, parts: readonly Buffer[]): Buffer {
  return Buffer.concat([varint(field * 8 + 2), delimited(parts)]);
}

/** Encodes runs of adjacent buckets as spans, and each count as its difference from the count before it. */
function sparseFields({ zeroCount, counts }: SparseBuckets): readonly Buffer[] {
  const buckets = [...counts].sort(([a], [b]) => a - b);
  const spans: { offset: number; length: number }[] = [];
  let next = 0;
  for (const [index] of buckets) {
    const last = spans.at(-1);
    if (last && index === next) last.length++;
    else spans.push({ offset: index - next, length: 1 });
    next = index + 1;
  }
  return [
    signed(5, sparseSchema),
    double(6, sparseZeroThreshold),
    unsigned(7, zeroCount),
    ...spans.map(({ offset, length }) => message(12, [signed(1, offset), unsigned(2, length)])),
    ...buckets.map(([, count], at) => signed(13, count - (buckets[at - 1]?.[1] ?? 0))),
  ];
}

function histogramFields({ suffix, bound = '', value, sparse }: Sample): readonly Buffer[] {
  if (suffix === '_sum') return [double(2, value)];
  if (suffix === '_count') return [unsigned(1, value), ...(sparse ? sparseFields(sparse) : [])];
  return bound === '+Inf' ? [] : [message(3, [unsigned(1, value), double(2, Number(bound))])];
}

function family({ name, help, type, samples }: Metric): Buffer {
  const series: Buffer[] = [];
  let fields: Buffer[] = [];
  for (const sample of samples) {
    fields.push(...(type === 'histogram' ? histogramFields(sample) : [double(1, sample.value)]));
    // The samples of one histogram are adjacent, and `_count` is the last of them.
    if (type === 'histogram' && sample.suffix !== '_count') continue;
    const labels = Object.entries(sample.labels ?? {}).map(([label, value]) =>
      message(1, [text(1, label), text(2, value)]),
    );
    const time = sample.atMs === undefined ? [] : [unsigned(6, Math.round(sample.atMs))];
    series.push(message(4, [...labels, message(valueFields[type], fields), ...time]));
    fields = [];
  }
  return delimited([text(1, name), text(2, help), unsigned(3, typeNumbers[type]), ...series]);
}

export function formatProtobufExposition(metrics: readonly Metric[]): Buffer {
  return Buffer.concat(metrics.filter(({ samples }) => samples.length > 0).map(family));
}

/** Returns true if an Accept header names the protobuf format first, as Prometheus does if it wants native histograms. */
export function prefersProtobuf(accept = ''): boolean {
  const [first = ''] = accept.split(',');
  return ['application/vnd.google.protobuf', 'io.prometheus.client.MetricFamily', 'encoding=delimited'].every((part) =>
    first.includes(part),
  );
}
