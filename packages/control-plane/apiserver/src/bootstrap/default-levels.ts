/**
 * Notes on each namespace the level that the PodSecurityConfiguration enforces there by default. Kubelets, the ingress
 * controller and the proxies tell a tenant's namespace by its level, and can't read that file.
 */
import { type Kind, defaultEnforceAnnotation, isReason, namespaces } from '@flotilla/api';
import { errorMessageOf, sleep } from '@flotilla/base';
import { changesBelow } from '../cache/store-watch.ts';
import { buildMergePatchWrite } from '../registry/own-writes.ts';
import type { Keeping } from '../registry/system-config-map.ts';
import { type PodSecuritySettings, defaultLevelOf } from '../admission/plugins/pod-security/settings.ts';

const retryMs = 5_000;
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
  const changes = changesBelow(storeWatch, [namespaces.resource.storagePrefix]);
  for (let addsOnly = false; !signal.aborted;) {
    const changed = changes.next();
    try {
      await correctNotes(keeping, settings, { addsOnly });
      if (settings.defaults.enforce.level === 'privileged') break;
      addsOnly = true;
      await sleep(clock, pauseMs, signal);
      await sleep(clock, resyncMs, signal, changed);
    } catch (error) {
      if (!signal.aborted)
        logger.warn("failed to note a namespace's default Pod Security level", { error: errorMessageOf(error) });
      await sleep(clock, retryMs, signal);
    }
  }
  changes.end();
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
