/**
 * Runs admission for connection requests such as exec, attach and port-forward. Webhooks and policies see the operation
 * CONNECT, and may change the connection's options or reject it.
 */
import { type Target, bodyType, connectOptionsModels } from '@flotilla/api';
import type { Exchange, StreamAnswer } from '../http/exchange.ts';
import { warningHeaders } from '../http/warnings.ts';
import type { Registry } from '../registry/registry.ts';

export interface Connection<T> {
  readonly target: Target;
  readonly subresource: string;
  /** The API kind of the options object, such as `PodExecOptions`. */
  readonly kind: keyof typeof connectOptionsModels;
  readonly options: T;
  /** Opens the connection. It must use the admitted options, and not read them from the URL again. */
  open(admitted: Partial<T>): Promise<StreamAnswer>;
}

/**
 * Runs admission on a connection's options and then opens the connection.
 * @throws ApiError if a webhook or policy rejects the connection.
 */
export async function admittedConnection<T extends object>(
  registry: Registry,
  { user, impersonator, signal, audited }: Exchange,
  { target, subresource, kind, options, open }: Connection<T>,
): Promise<StreamAnswer> {
  const type = bodyType<object>('v1', kind, connectOptionsModels[kind]);
  const object = { apiVersion: 'v1', kind, metadata: { name: target.name }, ...options };
  const warnings: string[] = [];
  const warn = (text: string): void => void warnings.push(text);
  const admitted = await registry.admit(
    { operation: 'CONNECT', target, subresource, object, bodyType: type },
    {
      user,
      impersonator,
      signal,
      fence: undefined,
      dryRun: false,
      fieldValidation: 'Ignore',
      warn,
      annotate: audited?.annotate,
    },
    (changed) => changed as typeof object,
  );
  const answer = await open(admitted);
  return { ...answer, headers: { ...answer.headers, ...warningHeaders(warnings) } };
}
