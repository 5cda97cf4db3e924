/** The names and labels of a StackService's objects. */
import { createHash } from 'node:crypto';

/** On the pods and all other objects of a StackService: its name. */
export const serviceLabel = 'compose.flotilla.dev/service';

/** On pods and workloads: a hash of what they run. */
export const revisionLabel = 'compose.flotilla.dev/revision';

/** On a workload that runs a single replica, and on its pods and claims: the replica that it is. */
export const slotLabel = 'compose.flotilla.dev/slot';

/** On the claims of anonymous volumes, with the value `true`. */
export const anonymousVolumeLabel = 'compose.flotilla.dev/anonymous';

/** On the claim of an anonymous volume: where its replica mounts it. */
export const targetAnnotation = 'compose.flotilla.dev/target';

/** On a claim that was created for a project, with the value `true`: the project only borrows it, so `down -v` without the file keeps it. */
export const borrowedAnnotation = 'compose.flotilla.dev/borrowed';

/** On the claim of a volume that other projects may use: its name in Docker. */
export const volumeNameAnnotation = 'compose.flotilla.dev/volume-name';

/** On the pods that are attached to the network. */
export function networkLabel(network: string): string {
  return `network.compose.flotilla.dev/${network}`;
}

/** Leaves room for the suffixes of Jobs and Services within a DNS label. */
export const nameMaxLength = 40;

/**
 * Maps one of Docker's names to a name that every kind of object may have. A name that has to change gets a hash, so that `a_b` and
 * `a.b` stay apart.
 */
export function toObjectName(name: string): string {
  if (name.length <= nameMaxLength && /^[a-z]([-a-z0-9]*[a-z0-9])?$/.test(name)) return name;
  const plain = name.toLowerCase().replaceAll(/[^a-z0-9]+/g, '-');
  const stem = (/^[a-z]/.test(plain) ? plain : `x${plain}`).slice(0, nameMaxLength - 6).replace(/-$/, '');
  return `${stem}-${shortHash(name, 5)}`;
}

export function shortHash(text: string, length: number): string {
  return createHash('sha256').update(text).digest('hex').slice(0, length);
}
