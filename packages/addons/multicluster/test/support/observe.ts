/** Test helpers for observing the code under test: its results, its log lines and its API calls. */
import { type ApiClient, type CallOptions, type ResourceRef, clientOver } from '@flotilla/api-client';
import type { LogFields, Logger } from '@flotilla/base';

/** Returns the value as a client would receive it: without the properties that are undefined. */
export const asJson = (value: unknown): unknown => (value === undefined ? value : JSON.parse(JSON.stringify(value)));

export type LogLine = readonly [level: string, message: string, fields: LogFields | undefined];

/** Returns a logger that records all lines above the debug level in `lines`. */
export function createRecordingLogger(): Logger & { readonly lines: LogLine[] } {
  const lines: LogLine[] = [];
  const at = (level: string) => (message: string, fields?: LogFields) => void lines.push([level, message, fields]);
  const logger = { lines, debug: () => undefined, info: at('info'), warn: at('warn'), error: at('error') };
  const recording = { ...logger, child: (): Logger => recording };
  return recording;
}

/**
 * Wraps a client so that each call without an AbortSignal adds `VERB RESOURCE` to `found`. Such a call cannot be
 * canceled and would delay a shutdown.
 */
export function noteUnabortableCalls({ transport }: ApiClient, found: Set<string>): ApiClient {
  const verbs = (['get', 'list', 'create', 'update', 'patch', 'delete'] as const).map((verb) => {
    const call = (ref: ResourceRef, ...rest: unknown[]): unknown => {
      if (!(rest.at(-1) as CallOptions).signal) found.add(`${verb} ${ref.resource}`);
      return Reflect.apply(transport[verb], transport, [ref, ...rest]);
    };
    return [verb, call] as const;
  });
  return clientOver({ ...transport, ...Object.fromEntries(verbs) }, { fieldManager: 'test', fence: undefined });
}
