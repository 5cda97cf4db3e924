/**
 * Sends the fixed test cases of `witnesses.yaml` to the real kube-apiserver. These "witnesses" prove that each known
 * and accepted difference between it and Flotilla's API server still exists.
 */
import { readFileSync } from 'node:fs';
import type { JsonObject } from '@flotilla/base';
import { parse } from 'yaml';
import { type Verb, createCaseWriter } from './case-writer.ts';
import { type Directive, parseEdit } from './edits.ts';
import type { Case, Send } from './exchange.ts';
import { type Seed, type Version, seeds } from './seeds.ts';

/**
 * The fixed test cases ("witnesses"). Each is a map with one entry. The key names the object that the case starts from,
 * and the value lists the titles of the case's requests.
 */
const witnesses = parse(
  readFileSync(new URL('../../../test/differential/requests/witnesses.yaml', import.meta.url), 'utf8'),
) as readonly Readonly<Record<string, string>>[];

/** The case index of the first fixed test case ("witness"). No random case has an index this high. */
const firstIndex = 1_000_000;

export const isWitness = (index: number): boolean => index >= firstIndex;

function readWitness(index: number): { readonly seed: Seed; readonly titles: readonly string[] } {
  const [name = '', requests = ''] = Object.entries(witnesses[index - firstIndex] ?? {})[0] ?? [];
  const [kind, position = '1'] = name.split(' ');
  const seed = seeds.filter(({ object }) => object.kind === kind)[Number(position) - 1];
  if (!seed) throw new Error(`case ${index} of witnesses.yaml names no object of seeds.yaml: "${name}"`);
  return { seed, titles: requests.trim().split('\n') };
}

/** Returns the indexes of the fixed test cases ("witnesses") that start from one of the `selected` objects. */
export function listWitnesses(selected: readonly Seed[]): readonly number[] {
  return witnesses.map((_, i) => firstIndex + i).filter((index) => selected.includes(readWitness(index).seed));
}

const titleSyntax =
  /^(?<dryRun>dry-run )?(?<verb>create|update|apply|\w+ patch)(?: (?<subresource>status|scale))?(?: by (?<manager>\w+))?(?: in (?<version>v\d))?(?: with (?<option>\w+))?(?:: (?<edits>.*))?$/u;

export async function sendWitness(send: Send, index: number): Promise<Case> {
  const { seed, titles } = readWitness(index);
  let option: string | undefined;
  const style = {
    isStrict: () => false,
    isForced: () => option === 'force',
    directive: () => (option ?? 'none') as Directive,
  };
  const writer = createCaseWriter({ seed, index, send, style });
  for (const title of titles) {
    if (title === 'get') {
      await writer.getStanding();
      continue;
    }
    const parts = titleSyntax.exec(title)?.groups;
    if (!parts) throw new Error(`witnesses.yaml has a malformed request: ${title}`);
    const { subresource = '', manager = 'one', version: versionName = '' } = parts;
    const [verb, edits] = [parts['verb'] as Verb, parts['edits']?.split('; ').map(parseEdit) ?? []];
    const version = seed.versions.find(({ apiVersion }) => apiVersion.endsWith(versionName)) as Version;
    const stored = writer.stored();
    const configuration = writer.lastApplied(manager, subresource) ?? writer.whole(subresource ? 'status' : 'object');
    const base: JsonObject = stored ? (verb === 'apply' ? configuration : stored) : writer.object;
    option = parts['option'];
    if (subresource === 'scale') await writer.scale({ verb, manager, edits });
    else await writer.write({ verb, version, subresource, manager, base, edits, isDryRun: Boolean(parts['dryRun']) });
  }
  return writer.finish();
}
