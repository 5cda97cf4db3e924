/**
 * Builds the OpenAPI v3 index, which contains the hash of each group version's document. Generating the documents for a
 * thousand CustomResourceDefinitions takes seconds. So each hash is cached until the kinds of its group version change,
 * and the documents are generated in steps.
 */
import { type Kind, loadDescriptions, openApiDocument, openApiPath } from '@flotilla/api';
import { runInSteps } from '../request/scheduler.ts';
import { type Document, contentHash, largeJsonDocument } from './document.ts';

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

/** Generates the OpenAPI v3 document of a group version, or returns undefined if none of the kinds is in it. */
export async function generateDocument(kinds: readonly Kind[], apiVersion: string): Promise<Document | undefined> {
  const content = await runInSteps(openApiDocument(kinds, apiVersion, await loadDescriptions()));
  return content && runInSteps(largeJsonDocument(content));
}

export async function indexPaths(kinds: readonly Kind[]): Promise<IndexPaths> {
  const madeHash = async (first: Kind, members: readonly Kind[]): Promise<string> => {
    const document = await generateDocument(members, first.apiVersion);
    const hash = document ? contentHash(document) : '';
    known.set(first, { members, hash });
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
