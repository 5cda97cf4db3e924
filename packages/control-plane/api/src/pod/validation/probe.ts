/** Validation of probes and lifecycle hooks. */
import type { Container, HTTPGetAction, LifecycleHandler, PodSpec, Probe } from '../../object.ts';
import { type FieldError, collectErrors, forbidden, invalidField, requiredField } from '../../field-error.ts';
import { knownValue, nonNegative, notEmpty, portReference } from '../../validation/checks.ts';
import { invalidAll } from '../../validation/metadata.ts';
import { httpHeaderProblems } from '../../validation/names.ts';

type Handler = Pick<Probe, 'exec' | 'httpGet' | 'tcpSocket' | 'grpc'> & Pick<LifecycleHandler, 'sleep'>;

function validateHttpGet({ path, port, scheme, httpHeaders = [] }: HTTPGetAction, at: string): readonly FieldError[] {
  return [
    ...notEmpty(`${at}.path`, path),
    ...portReference(`${at}.port`, port),
    ...knownValue(`${at}.scheme`, scheme, ['HTTP', 'HTTPS']),
    ...collectErrors(httpHeaders, ({ name }) => invalidAll(`${at}.httpHeaders`, name, httpHeaderProblems(name))),
  ];
}

/**
 * The handler types in the order in which they are checked. If several are set, the first is validated and the others
 * are reported as forbidden.
 */
const handlerKeys = ['exec', 'httpGet', 'tcpSocket', 'grpc', 'sleep'] as const;
type HandlerKey = (typeof handlerKeys)[number];

function handlerErrors(handler: Handler, key: HandlerKey, path: string, graceSeconds: number): readonly FieldError[] {
  const { exec, httpGet, tcpSocket, grpc, sleep } = handler;
  switch (key) {
    case 'exec':
      return exec?.command?.length ? [] : [requiredField(`${path}.command`)];
    case 'httpGet':
      return httpGet ? validateHttpGet(httpGet, path) : [];
    case 'tcpSocket':
      return tcpSocket ? portReference(`${path}.port`, tcpSocket.port) : [];
    case 'grpc':
      return grpc ? portReference(`${path}.port`, grpc.port) : [];
    case 'sleep': {
      const seconds = sleep?.seconds ?? 0;
      if (seconds >= 0 && seconds <= graceSeconds) return [];
      const detail = `must be non-negative and less than terminationGracePeriodSeconds (${graceSeconds})`;
      return [invalidField(path, seconds, detail)];
    }
  }
}

/** Validates the handler of a probe or lifecycle hook. Exactly one handler type must be set. */
function validateHandler(handler: Handler, path: string, graceSeconds: number): readonly FieldError[] {
  const [first, ...others] = handlerKeys.filter((key) => handler[key] !== undefined);
  if (first === undefined) return [requiredField(path, 'must specify a handler type')];
  return [
    ...handlerErrors(handler, first, `${path}.${first}`, graceSeconds),
    ...others.map((key) => forbidden(`${path}.${key}`, 'may not specify more than 1 handler type')),
  ];
}

const counts = [
  'initialDelaySeconds',
  'timeoutSeconds',
  'periodSeconds',
  'successThreshold',
  'failureThreshold',
] as const;

function validateProbe(probe: Probe | undefined, path: string, graceSeconds: number): readonly FieldError[] {
  if (probe === undefined) return [];
  const { terminationGracePeriodSeconds: grace = 1 } = probe;
  return [
    ...validateHandler(probe, path, graceSeconds),
    ...counts.flatMap((key) => nonNegative(`${path}.${key}`, probe[key])),
    ...(grace <= 0 ? [invalidField(`${path}.terminationGracePeriodSeconds`, grace, 'must be greater than 0')] : []),
  ];
}

function succeedsOnce(probe: Probe | undefined, path: string): readonly FieldError[] {
  if (probe?.successThreshold === undefined || probe.successThreshold === 1) return [];
  return [invalidField(`${path}.successThreshold`, probe.successThreshold, 'must be 1')];
}

export function validateProbes(
  { livenessProbe, readinessProbe, startupProbe }: Container,
  path: string,
  graceSeconds: number,
): readonly FieldError[] {
  const readinessGrace = readinessProbe?.terminationGracePeriodSeconds;
  const graceField = `${path}.readinessProbe.terminationGracePeriodSeconds`;
  return [
    ...validateProbe(livenessProbe, `${path}.livenessProbe`, graceSeconds),
    ...succeedsOnce(livenessProbe, `${path}.livenessProbe`),
    ...validateProbe(readinessProbe, `${path}.readinessProbe`, graceSeconds),
    ...(readinessGrace === undefined
      ? []
      : [invalidField(graceField, readinessGrace, 'must not be set for readinessProbes')]),
    ...validateProbe(startupProbe, `${path}.startupProbe`, graceSeconds),
    ...succeedsOnce(startupProbe, `${path}.startupProbe`),
  ];
}

export function validateLifecycle(
  { lifecycle }: Container,
  path: string,
  { terminationGracePeriodSeconds: graceSeconds = 0 }: PodSpec,
): readonly FieldError[] {
  if (!lifecycle) return [];
  const { postStart, preStop } = lifecycle;
  return [
    ...(postStart ? validateHandler(postStart, `${path}.lifecycle.postStart`, graceSeconds) : []),
    ...(preStop ? validateHandler(preStop, `${path}.lifecycle.preStop`, graceSeconds) : []),
  ];
}
