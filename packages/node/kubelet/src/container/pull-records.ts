/**
 * Records which credentials have pulled which images, so that a pod can't run a private image just because another pod
 * has pulled it to the node. Each record is a file whose name is a digest of its facts:
 *
 *     restricted, repository                the IDs that the repository had before its first pull with a Secret
 *     pulled, repository, ID, credential    the registry gave the image to this credential, or to anybody on the node
 *     private, ID                           the image was pulled with a Secret, so its bare ID does not run it
 *
 * A repository is restricted before the pull begins, so a crash can't leave a private image without a record. Images
 * that were built, loaded or already present need no credentials.
 */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { syncDirectory, writeFileAtomically } from '@flotilla/base';
import type { AuthConfig, Image, ImageService } from '@flotilla/cri';
import { readJson } from '@flotilla/linux';
import { parseImageName } from '@flotilla/oci';

export interface PullRecords {
  /** Must be called before an image is pulled with the credential of a Secret. */
  restrict(name: string): Promise<void>;
  /** @param credential undefined if the pull needed no Secret */
  record(name: string, id: string, credential: AuthConfig | undefined): Promise<void>;
  /** Returns true if a pod may run a present image without asking its registry. */
  allows(name: string, image: Image, readCredentials: () => Promise<readonly AuthConfig[]>): Promise<boolean>;
}

function repositoryOf(name: string): string {
  const { host, repository } = parseImageName(name);
  return `${host}/${repository}`;
}

/** Returns false for a bare ID, which some runtimes list among an image's names. */
const isName = (name: string): boolean => !/^(?:sha256:)?[0-9a-f]{12,64}$/u.test(name) && !name.includes('<none>');

const isIn = (repository: string, { repo_tags: tags, repo_digests: digests }: Image): boolean =>
  [...tags, ...digests].some((name) => isName(name) && repositoryOf(name) === repository);

/** @param directory must be shared by all kubelets that share the images */
export function openPullRecords(directory: string, images: Pick<ImageService, 'listImages'>): PullRecords {
  const pathOf = (...facts: readonly unknown[]): string =>
    join(directory, createHash('sha256').update(JSON.stringify(facts)).digest('hex'));
  const write = async (path: string, ids: readonly string[] = []): Promise<void> => {
    if (existsSync(path)) return;
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    writeFileAtomically(path, JSON.stringify(ids));
    await syncDirectory(directory);
  };
  return {
    async restrict(name) {
      const repository = repositoryOf(name);
      const path = pathOf('restricted', repository);
      if (existsSync(path)) return;
      const present = (await images.listImages({})).images.filter((image) => isIn(repository, image));
      await write(
        path,
        present.map(({ id }) => id),
      );
    },
    async record(name, id, credential) {
      const repository = repositoryOf(name);
      if (!existsSync(pathOf('restricted', repository))) return;
      if (credential) await write(pathOf('private', id));
      await write(pathOf('pulled', repository, id, credential));
    },
    async allows(name, image, readCredentials) {
      const { id } = image;
      if (image.isLocal === true || !existsSync(directory)) return true;
      if (!isName(name) || !isIn(repositoryOf(name), image)) return !existsSync(pathOf('private', id));
      const repository = repositoryOf(name);
      const path = pathOf('restricted', repository);
      if (!existsSync(path) || readJson(path, Array.isArray)?.includes(id) === true) return true;
      const hasPulled = (credential?: AuthConfig): boolean => existsSync(pathOf('pulled', repository, id, credential));
      return hasPulled() || (await readCredentials()).some((one) => hasPulled(one));
    },
  };
}
