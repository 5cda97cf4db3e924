/** Checks that a container with `runAsNonRoot` would not run as root. */
import type { Container, Pod } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { Image } from '@flotilla/cri';

export interface UserSources {
  /** Undefined for a container that runs the machine's programs. */
  readonly image: Image | undefined;
  /** The user of a container for which neither pod nor image names one. */
  readonly defaultUser: number;
}

/** @throws OperatingError `CONTAINER_CONFIG` */
export function checkNonRoot(pod: Pod, container: Container, { image, defaultUser }: UserSources): void {
  const settings = { ...pod.spec.securityContext, ...container.securityContext };
  if (settings.runAsNonRoot !== true) return;
  const refuse = (why: string): OperatingError => new OperatingError('CONTAINER_CONFIG', why);
  if (settings.runAsUser === 0) throw refuse("container's runAsUser breaks non-root policy");
  if (settings.runAsUser !== undefined) return;
  if (image && image.username !== '' && image.username !== 'root') {
    throw refuse(
      `container has runAsNonRoot and image has non-numeric user (${image.username}), cannot verify user is non-root`,
    );
  }
  if ((image?.uid?.value ?? defaultUser) === 0) throw refuse('container has runAsNonRoot and image will run as root');
}
