/**
 * Hooks that return live lists of objects. Watches use WebSockets, because browsers allow only six concurrent HTTP
 * requests to a server.
 */
import { parseExactJson } from '@flotilla/base/exact-json';
import type { KubeList, KubeObject, Table } from '@flotilla/api';
import { type ObjectOf, type Reference, objectKeyOf } from '../objects/kinds.ts';
import { objectPath, findServedResource } from './discovery.ts';
import { getJson, openSocket, untilClosed } from './request.ts';
import { type Reader, type Reading, useRepeated } from './use-repeated.ts';

export interface Scope {
  /** The namespace whose objects are listed. Default: all namespaces. */
  readonly namespace?: string | undefined;
  /** A field selector, as a map from each field path to its required value. */
  readonly fields?: Readonly<Record<string, string>>;
}

/** Watch events within this many milliseconds are batched into one re-render. */
const gatherMs = 200;

/**
 * A hook that returns the objects of a kind, sorted by namespace and name, and keeps them up to date. The list is empty
 * if the kind is not served.
 */
export function useObjects<K extends string>(
  kind: K,
  { namespace, fields = {} }: Scope = {},
): Reading<readonly ObjectOf<K>[]> {
  const selector = Object.entries(fields).map(([field, value]) => `${field}=${value.replaceAll(/[\\,=]/g, '\\$&')}`);
  const resource = findServedResource(kind);
  const path = resource && `${objectPath({ kind, namespace })}?fieldSelector=${encodeURIComponent(selector.join(','))}`;
  const reading = useRepeated(path, resource?.verbs.includes('watch') ? watcher : poller);
  return resource ? (reading as Reading<readonly ObjectOf<K>[]>) : { value: [], problem: undefined };
}

/**
 * A hook that returns the Table that `kubectl get` prints for a collection or an object. It polls, because the ages in
 * the table change without a watch event.
 */
export function useTable(reference: Reference): Reading<Table> {
  return useRepeated(
    findServedResource(reference.kind) && `${objectPath(reference)}?includeObject=Metadata`,
    tablePoller,
  );
}

const tablePoller: Reader<Table> = {
  pauseMs: 2_000,
  read: async (path, { show, signal }) =>
    show(await getJson(path, signal, 'application/json;as=Table;g=meta.k8s.io;v=v1')),
};

/** Returns the items of a list, and fills in their kind and apiVersion, which the items of built-in kinds lack. */
function itemsOf({ apiVersion, kind, items }: KubeList<KubeObject>): readonly KubeObject[] {
  return items.map((item) => (item.kind ? item : { ...item, apiVersion, kind: kind.replace(/List$/, '') }));
}

const poller: Reader<readonly KubeObject[]> = {
  pauseMs: 5_000,
  read: async (path, { show, signal }) => show(itemsOf(await getJson(path, signal))),
};

const watcher: Reader<readonly KubeObject[]> = {
  pauseMs: 1_000,
  async read(path, { show, signal }) {
    const list = await getJson<KubeList<KubeObject>>(path, signal);
    const objects = new Map(itemsOf(list).map((object) => [objectKeyOf(object), object]));
    let timer: number | undefined;
    const showAll = (): void => {
      timer = undefined;
      show([...objects].sort(([one], [other]) => (one < other ? -1 : 1)).map(([, object]) => object));
    };
    showAll();

    const socket = openSocket(`${path}&watch=true&resourceVersion=${list.metadata?.resourceVersion ?? ''}`);
    socket.addEventListener('message', ({ data }: MessageEvent<string>) => {
      const { type, object } = parseExactJson(data) as { type: string; object: KubeObject };
      if (type === 'ERROR') return socket.close();
      if (type === 'DELETED') objects.delete(objectKeyOf(object));
      else objects.set(objectKeyOf(object), object);
      timer ??= window.setTimeout(showAll, gatherMs);
    });
    await untilClosed(socket, signal);
  },
};
