/**
 * Builds the OpenAPI v3 index, which contains the hash of each group version's document. Generating the documents for a
 * thousand CustomResourceDefinitions takes seconds. So each hash is cached until the kinds of its group version change,
 * and the event loop can serve other requests between two documents.
 */
import { setImmediate } from 'node:timers/promises';
import { type Kind, loadDescriptions, openApiDocument, openApiHash, openApiPath } from '@flotilla/api';

export type IndexPaths = Readonly<Record<string, { readonly serverRelativeURL: string }>>;

/** The cached document hash of each group version, keyed by the first kind in that group version. */
const known = new WeakMap<Kind, { readonly members: readonly Kind[]; readonly hash: string }>();

function knownHash(first: Kind, members: readonly Kind[]): string | undefined {
  const before = known.get(first);
  const isSame = before?.members.length === members.length && members.every((kind, at) => kind === before.members[at]);
  return isSame ? before.hash : undefined;
}

function byGroupVersion(kinds: readonly Kind[]): Iterable<readonly [Kind, ...Kind[]]> {
  const groups = new Map<string, readonly [Kind, ...Kind[]]>();
  for (const kind of kinds) {
    const before = groups.get(kind.apiVersion);
    groups.set(kind.apiVersion, before ? [...before, kind] : [kind]);
  }
  return groups.values();
}

export async function indexPaths(kinds: readonly Kind[]): Promise<IndexPaths> {
  const descriptions = await loadDescriptions();
  const madeHash = async (first: Kind, members: readonly Kind[]): Promise<string> => {
    const document = openApiDocument(members, first.apiVersion, descriptions);
    const hash = document ? openApiHash(document) : '';
    known.set(first, { members, hash });
    await setImmediate();
    return hash;
  };
  const paths: Record<string, IndexPaths[string]> = {};
  for (const members of byGroupVersion(kinds)) {
    const [first] = members;
    const path = openApiPath(first.apiVersion);
    const hash = knownHash(first, members) ?? (await madeHash(first, members));
    paths[path] = { serverRelativeURL: `/openapi/v3/${path}?hash=${hash}` };
  }
  return paths;
}
