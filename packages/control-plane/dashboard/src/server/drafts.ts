/**
 * Handles drafts, which are unsaved YAML edits of an object. It validates a draft with a dry run, and rebases it if
 * only the object's status has changed in the meantime.
 */
import type { KubeObject } from '@flotilla/api';
import { stringify } from 'yaml';
import { qualifiedKindName } from '../objects/kinds.ts';
import { findServedResource } from './discovery.ts';
import { describeRequestError } from './request.ts';
import { replaceObject } from './writes.ts';

/** Debounce delay in milliseconds. A draft is validated once the user has stopped typing for this long. */
export const typingPauseMs = 400;

export interface Draft {
  readonly text: string;
  /** The version of the object from which the user started editing. */
  readonly base: KubeObject;
}

export interface Verdict {
  readonly tone: 'good' | 'waiting' | 'bad';
  readonly text: string;
  /** The object as the API server would store it, if the dry run succeeded. */
  readonly result?: KubeObject;
}

/**
 * Formats a value as YAML 1.1, which Kubernetes reads, so strings such as `yes` are quoted. Keys are sorted as in
 * kubectl, so that a diff never shows reordered keys.
 */
export const formatYaml = (value: unknown): string =>
  stringify(value, { compat: 'yaml-1.1', lineWidth: 0, sortMapEntries: true });

/**
 * Returns the part of an object that an update can change, without server-managed metadata or a status that is a
 * subresource.
 */
export function writablePart(object: KubeObject): unknown {
  const { managedFields: _fields, resourceVersion: _version, generation: _generation, ...metadata } = object.metadata;
  return {
    ...object,
    metadata,
    ...(findServedResource(qualifiedKindName(object))?.subresources.includes('status') && { status: undefined }),
  };
}

/**
 * Returns the draft's text with the current resourceVersion if only the object's status has changed, which happens
 * constantly. After any other change the text is returned as it is, so that the update fails with a conflict.
 */
export function rebaseDraft({ text, base }: Draft, current: KubeObject): string {
  if (formatYaml(writablePart(base)) !== formatYaml(writablePart(current))) return text;
  const lineOf = ({ metadata }: KubeObject): string => `\n  resourceVersion: "${metadata.resourceVersion}"`;
  return text.replace(lineOf(base), lineOf(current));
}

export async function checkDraft(draft: Draft, current: KubeObject): Promise<Verdict> {
  try {
    const { result, warnings } = await replaceObject(current, { yaml: rebaseDraft(draft, current), dryRun: true });
    const text = 'The server would accept this.';
    return warnings
      ? { tone: 'waiting', text: `${text} Warnings: ${warnings}`, result }
      : { tone: 'good', text, result };
  } catch (error) {
    return { tone: 'bad', text: describeRequestError(error) };
  }
}
