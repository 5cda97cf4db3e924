/** Lists of objects that follow the cluster. Watches go over websockets, because a browser keeps only six HTTP requests to a server open. */
import type { KubeList, KubeObject, Table } from '@flotilla/api';
import { type ObjectOf, type Reference, objectKeyOf } from '../objects/kinds.ts';
import { objectPath, findServedResource } from './discovery.ts';
import { getJson, openSocket } from './request.ts';
import { type Reader, type Reading, useRepeated } from './use-repeated.ts';

export interface Scope {
  /** Default: all namespaces. */
  readonly namespace?: string | undefined;
  /** A field selector: the value that each field must have. */
  readonly fields?: Readonly<Record<string, string>>;
}

/** Changes within this time are drawn together. */
const gatherMs = 200;

/** The objects of a kind, sorted by namespace and name. A kind that is not served has none. */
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

/** The table that `kubectl get` prints for a collection or an object. It is polled, because its ages change without an event. */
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

/** The items of an aggregated server's list may lack their kind. */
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
    const close = (): void => socket.close();
    socket.addEventListener('message', ({ data }: MessageEvent<string>) => {
      const { type, object } = JSON.parse(data) as { type: string; object: KubeObject };
      if (type === 'ERROR') return close();
      if (type === 'DELETED') objects.delete(objectKeyOf(object));
      else objects.set(objectKeyOf(object), object);
      timer ??= window.setTimeout(showAll, gatherMs);
    });
    signal.addEventListener('abort', close);
    await new Promise((resolve) => socket.addEventListener('close', resolve));
    signal.removeEventListener('abort', close);
  },
};
