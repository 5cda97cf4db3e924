/** Keeps a node's `TunnelReport` on its Node, also after a restore of the store has brought back an older one. */
import { type Node, type TunnelReport, isReason, nodes, readTunnelReport, tunnelAnnotation } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { type Clock, type Logger, Wakeup, errorMessageOf, repeat } from '@flotilla/base';

interface ReportWriterOptions {
  readonly client: ApiClient;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface ReportWriter {
  /** Publishes the report, unless the Node has it already. */
  set(node: Node, report: TunnelReport): void;
  run(signal: AbortSignal): Promise<void>;
}

const problemMaxLength = 300;
const pauseMs = 60_000;

export function createReportWriter({ client, clock, logger }: ReportWriterOptions): ReportWriter {
  const wakeup = new Wakeup();
  let latest: { readonly node: Node; readonly report: TunnelReport } | undefined;

  const write = async ({ metadata }: Node, report: TunnelReport, signal: AbortSignal): Promise<void> => {
    const text = JSON.stringify({ ...report, problem: report.problem?.slice(0, problemMaxLength) });
    if (metadata.annotations?.[tunnelAnnotation] === text) return;
    const body = { metadata: { annotations: { [tunnelAnnotation]: text } } };
    await client.resource(nodes).patch(metadata, { type: 'application/merge-patch+json', body }, { signal });
  };
  const publish = async (signal: AbortSignal): Promise<void> => {
    if (!latest) return;
    const { node, report } = latest;
    try {
      await write(node, report, signal);
    } catch (error) {
      // The API server has rejected the address or the key. `flotilla status` shows its reason.
      // A node that has switched keeps its published key and address, which its peers go on using.
      const published = readTunnelReport(node);
      const kept = published?.stage === 'sending' ? published : ({ stage: 'unable' } as const);
      if (isReason(error, 'Forbidden')) await write(node, { ...kept, problem: errorMessageOf(error) }, signal);
      throw error;
    }
  };
  const warning = { logger, message: "failed to publish this node's end of the tunnel" };
  return {
    set(node, report) {
      latest = { node, report };
      wakeup.wake();
    },
    run: (signal) =>
      repeat(() => publish(signal), {
        clock,
        signal,
        wakeup,
        warning,
        periodMs: pauseMs,
        backoff: { initialMs: 250, maxMs: 5_000 },
      }),
  };
}
