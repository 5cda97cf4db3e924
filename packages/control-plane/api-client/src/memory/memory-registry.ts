/**
 * The in-memory server's registry: the rules of `api` over a map. Only this file and history.ts are specific to it. The
 * rules for writing and deleting objects are those of the real API server.
 */
import {
  type DeleteOptions,
  type Kind,
  type KubeObject,
  type ServedPart,
  type WriteDependencies,
  type Target,
  type WriteRequest,
  checkPreconditions,
  deepEqual,
  decideDeletion,
  methodNotAllowed,
  notFound,
  objectWrite,
  groupResourceOf,
  servedPart,
  storedIfUnchanged,
} from '@flotilla/api';
import type { History } from './history.ts';

export interface MemoryRegistry {
  read(target: Target, subresource: string): KubeObject;
  write(request: WriteRequest): KubeObject;
  /** Returns the object if it is still terminating; undefined if it is gone. */
  delete(target: Target, options: DeleteOptions): KubeObject | undefined;
}

export function memoryRegistry(history: History, dependencies: WriteDependencies): MemoryRegistry {
  const stored = ({ kind, namespace, name }: Target): KubeObject | undefined =>
    history.get(collectionName(kind), storageKey(namespace, name));
  const present = (target: Target): KubeObject => {
    const object = stored(target);
    if (!object) throw notFound(groupResourceOf(target), target.name);
    return object;
  };

  const registry: MemoryRegistry = {
    read: (target, subresource) => partOf(target, subresource, 'get').view(present(target)),

    write(request) {
      const { target } = request;
      const write = objectWrite(request, dependencies);
      const isCreation = request.operation === 'create' && request.subresource === '';
      const old = isCreation ? undefined : stored(target);
      const { type, object } = write.settle(old, write.propose(old));
      const { namespace = '', name } = object.metadata;
      const key = storageKey(namespace, name);
      const collection = collectionName(target.kind);
      const taken = isCreation ? history.get(collection, key) : undefined;
      if (taken && !write.drawsName) write.propose(taken);
      if (taken) return registry.write(request);
      if (type === 'delete') history.put(collection, key, undefined);
      if (type === 'put' && old && storedIfUnchanged(object, old) === old) return write.view(old);
      return write.view(type === 'delete' ? object : (history.put(collection, key, object) ?? object));
    },

    delete(target, options) {
      const old = present(target);
      checkPreconditions(options.preconditions ?? {}, old, target);
      const { type, object } = decideDeletion(target.kind.resource, old, options, dependencies.clock.wallMs());
      const key = storageKey(target.namespace, target.name);
      if (type === 'keep' || (type === 'put' && deepEqual(object, old))) return target.kind.fromStored(object);
      const left = history.put(collectionName(target.kind), key, type === 'delete' ? undefined : object);
      return left && target.kind.fromStored(left);
    },
  };
  return registry;
}

function partOf(target: Target, subresource: string, verb: string): ServedPart {
  const part = servedPart(target.kind, subresource);
  if (!part) throw methodNotAllowed(groupResourceOf(target), verb);
  return part;
}

/** All versions of a resource are one collection. */
export function collectionName({ resource }: Kind): string {
  return `${resource.group}/${resource.plural}`;
}

function storageKey(namespace: string, name: string): string {
  return namespace === '' ? name : `${namespace}/${name}`;
}
