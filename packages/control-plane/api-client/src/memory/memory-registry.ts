/**
 * The registry of the in-memory API server, which stores objects in a map. It writes and deletes objects by the same
 * rules as the real API server, from the `api` package. Only this file and history.ts are specific to the in-memory
 * server.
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
  write(request: WriteRequest & { readonly dryRun: boolean }): KubeObject;
  /** Deletes an object. Returns the object if it is still terminating, or undefined if it has been removed. */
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
      if (request.dryRun) return write.view(object);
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

/**
 * Returns the name of the collection in which a kind is stored. All API versions of a resource share one collection.
 */
export function collectionName({ resource }: Kind): string {
  return `${resource.group}/${resource.plural}`;
}

export function storageKey(namespace: string, name: string): string {
  return namespace === '' ? name : `${namespace}/${name}`;
}
