/** Refuses to create objects in a namespace that is absent or terminating. */
import {
  type KubeObject,
  type StatusDetails,
  type Target,
  forbidden,
  isTerminating,
  notFound,
  resourceOf,
} from '@flotilla/api';
import { type Holder, type Life, lifeOf } from './life-guard.ts';
import type { StoredObject } from '../cache/stored-object.ts';

const namespaceResource = { group: '', resource: 'namespaces' };

export function namespaceLife(namespaces: Omit<Holder, 'key' | 'check'>, namespace: string): Life {
  return lifeOf({
    ...namespaces,
    key: `/registry/namespaces/${namespace}`,
    check: (stored, target) => checkAlive(stored, namespace, target),
  });
}

function checkAlive(stored: StoredObject | undefined, namespace: string, target: Target): StoredObject {
  if (!stored) throw notFound(namespaceResource, namespace);
  if (!isTerminating(stored.object)) return stored;
  const detail = `unable to create new content in namespace ${namespace} because it is being terminated`;
  throw forbidden(resourceOf(target), target.name, detail, terminatingCauses(stored.object));
}

function terminatingCauses({ metadata }: KubeObject): StatusDetails['causes'] {
  const message = `namespace ${metadata.name} is being terminated`;
  return [{ reason: 'NamespaceTerminating', message, field: 'metadata.namespace' }];
}
