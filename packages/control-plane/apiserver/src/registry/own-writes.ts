/** Builds the write requests that the API server sends to its own registry. */
import { stringifyExactJson } from '@flotilla/base';
import type { Target } from '@flotilla/api';
import type { Write } from './request.ts';

const own = { subresource: '', fieldManager: 'kube-apiserver', force: false } as const;

export function buildCreateWrite(target: Pick<Target, 'kind' | 'namespace'>, object: unknown): Write {
  return {
    ...own,
    operation: 'create',
    target: { ...target, name: '' },
    body: stringifyExactJson(object),
    contentType: '',
  };
}

/** Builds a write that applies a JSON merge patch to the target. */
export function buildMergePatchWrite(target: Target, patch: unknown, subresource = ''): Write {
  return {
    ...own,
    operation: 'patch',
    target,
    subresource,
    body: stringifyExactJson(patch),
    contentType: 'application/merge-patch+json',
  };
}
