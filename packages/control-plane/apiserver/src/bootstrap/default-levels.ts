/**
 * Notes on each namespace the level that the PodSecurityConfiguration enforces there by default. Kubelets, the ingress
 * controller and the proxies tell a tenant's namespace by its level, and can't read that file.
 */
import { type Kind, defaultEnforceAnnotation, isReason, namespaces } from '@flotilla/api';
import { type NextRound, sleep } from '@flotilla/base';
import { repeatOnChanges } from '../cache/store-watch.ts';
import { buildMergePatchWrite } from '../registry/own-writes.ts';
import type { Keeping } from '../registry/system-config-map.ts';
import { type PodSecuritySettings, defaultLevelOf } from '../admission/plugins/pod-security/settings.ts';

/** The namespaces are checked at most this often while they keep changing. */
const pauseMs = 1_000;
const resyncMs = 600_000;

/**
 * Corrects the note of every namespace once. Afterwards it only adds a missing one, as on a namespace that another server
 * has created, so that servers with different files don't undo each other's writes forever.
 */
export async function keepDefaultLevels(keeping: Keeping, settings: PodSecuritySettings): Promise<void> {
  const { storeWatch, context, clock, logger } = keeping;
  const { signal } = context;
  let addsOnly = false;
  const correct = async (): Promise<NextRound> => {
    await correctNotes(keeping, settings, { addsOnly }).catch(async (error: unknown) => {
      // A change ends the backoff, so only this pause bounds the rate of failing passes.
      await sleep(clock, pauseMs, signal);
      throw error;
    });
    if (settings.defaults.enforce.level === 'privileged') return 'stop';
    addsOnly = true;
    return await sleep(clock, pauseMs, signal);
  };
  const warning = { logger, message: "failed to note a namespace's default Pod Security level" };
  const prefixes = [namespaces.resource.storagePrefix];
  await repeatOnChanges(correct, { storeWatch, prefixes, clock, signal, periodMs: resyncMs, backoff: 5_000, warning });
}

async function correctNotes(
  { registry, reader, context }: Keeping,
  settings: PodSecuritySettings,
  { addsOnly }: { readonly addsOnly: boolean },
): Promise<void> {
  for (const { metadata } of await reader.list(namespaces)) {
    const [noted, wanted] = [metadata.annotations?.[defaultEnforceAnnotation], defaultLevelOf(metadata.name, settings)];
    if (noted === wanted || (addsOnly && noted !== undefined)) continue;
    const target = { kind: namespaces as unknown as Kind, namespace: '', name: metadata.name };
    const patch = { metadata: { annotations: { [defaultEnforceAnnotation]: wanted ?? null } } };
    await registry.write(buildMergePatchWrite(target, patch), context).catch((error: unknown) => {
      if (!isReason(error, 'NotFound')) throw error;
    });
  }
}
