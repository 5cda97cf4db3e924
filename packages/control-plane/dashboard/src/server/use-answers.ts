/**
 * Hooks for what the dashboard's proxy finds out with the code of Flotilla's commands. The pages have no rules of their
 * own for these subjects.
 */
import type { ComposeService, DashboardAnswers, KubeObject, Pod } from '@flotilla/api';
import { indexWarnings, isWaitingSilently } from '@flotilla/api/explanations';
import { useMemo } from 'preact/hooks';
import { type Health, assessComposeService, assessHealth } from '../objects/health.ts';
import { isKind } from '../objects/kinds.ts';
import { findServedResource } from './discovery.ts';
import { Rejection, answersPath, getJson } from './request.ts';
import { useObjects } from './use-objects.ts';
import { type Reader, type Reading, useRepeated } from './use-repeated.ts';

const createReader = (pauseMs: number): Reader<never> => ({
  pauseMs,
  async read(path, { show, signal }) {
    try {
      show(await getJson<never>(path, signal));
    } catch (error) {
      // Only the API server answers 404, so the page was opened without Flotilla's proxy.
      if (!(error instanceof Rejection) || error.code !== 404) throw error;
      throw new Rejection(404, 'To see this, open the link that flotilla dashboard prints.');
    }
  },
});

/** `rare` is for answers that read the whole cluster or walk a directory, and `once` for those that start a pod. */
const readers = { often: createReader(2_000), rare: createReader(10_000), once: createReader(3_600_000) };

interface Asked {
  readonly namespace: string | undefined;
  readonly name?: string | undefined;
  readonly pace: keyof typeof readers;
  /** When this text changes, the question is asked again at once. */
  readonly version?: string | undefined;
}

/** @param asked undefined to ask nothing */
export function useAnswer<Topic extends keyof DashboardAnswers>(
  topic: Topic,
  asked: Asked | undefined,
): Reading<DashboardAnswers[Topic]> {
  const { namespace = '', name = '', pace = 'rare', version = '' } = asked ?? {};
  const query = new URLSearchParams({ namespace, name, pace, version }).toString();
  return useRepeated(asked && `${answersPath}${topic}?${query}`, readers[pace]);
}

interface ComposeServices {
  readonly reading: Reading<unknown>;
  /** Returns undefined for any object but the StackService of a Compose project. */
  readonly find: (object: KubeObject) => ComposeService | undefined;
}

/** @param isNeeded false if the page has no StackService */
export function useComposeServices(namespace: string | undefined, isNeeded: boolean): ComposeServices {
  const isAsked = isNeeded && findServedResource('StackService') !== undefined;
  const reading = useAnswer('compose-ps', isAsked ? { namespace, pace: 'often' } : undefined);
  return {
    reading: isAsked ? reading : { value: [], problem: undefined },
    find: ({ metadata }) => reading.value?.find(({ uid }) => uid === metadata.uid),
  };
}

/** A hook that returns `assessHealth` for some objects, with the causes that their status lacks. */
export function useHealth(namespace: string | undefined, objects: readonly KubeObject[]): (one: KubeObject) => Health {
  const warnings = useObjects('Event', { namespace, fields: { type: 'Warning' } }).value;
  const findWarning = useMemo(() => indexWarnings(warnings ?? []), [warnings]);
  const hasSilentPod = objects.some((one): one is Pod => isKind(one, 'Pod') && isWaitingSilently(one));
  const waits = new Map(useAnswer('waits', hasSilentPod ? { namespace, pace: 'rare' } : undefined).value);
  const compose = useComposeServices(
    namespace,
    objects.some((one) => isKind(one, 'StackService')),
  );
  return (object) => {
    const service = compose.find(object);
    const own = assessHealth(object, { findWarning, waits });
    return service ? assessComposeService(service, own) : own;
  };
}
