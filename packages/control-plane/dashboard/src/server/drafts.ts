/** Drafts of an object as YAML: how the server checks one, and when one may be sent although the object has changed. */
import type { KubeObject } from '@flotilla/api';
import { stringify } from 'yaml';
import { qualifiedKindName } from '../objects/kinds.ts';
import { findServedResource } from './discovery.ts';
import { describeRequestError } from './request.ts';
import { replaceObject } from './writes.ts';

/** A draft is checked once the user has not typed for this long. */
export const typingPauseMs = 400;

export interface Draft {
  readonly text: string;
  /** The object when the editing began. */
  readonly base: KubeObject;
}

export interface Verdict {
  readonly tone: 'good' | 'waiting' | 'bad';
  readonly text: string;
  /** The object that the server would store. */
  readonly result?: KubeObject;
}

/** Kubernetes reads YAML 1.1, in which a text such as `yes` needs quotes. Keys are sorted, as kubectl does, so a diff shows no moves. */
export const formatYaml = (value: unknown): string =>
  stringify(value, { compat: 'yaml-1.1', lineWidth: 0, sortMapEntries: true });

/** The part of an object that an update can change. */
export function writablePart(object: KubeObject): unknown {
  const { managedFields: _fields, resourceVersion: _version, generation: _generation, ...metadata } = object.metadata;
  return {
    ...object,
    metadata,
    ...(findServedResource(qualifiedKindName(object))?.subresources.includes('status') && { status: undefined }),
  };
}

/** Moves the draft to the current resourceVersion if only the status has changed, as it does all the time. */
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
