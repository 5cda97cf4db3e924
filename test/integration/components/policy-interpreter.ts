/**
 * An interpreter that evaluates the proxy's NetworkPolicy rules for a packet as the kernel would. It is used to test
 * many more policies than would be practical in the real kernel.
 */
import assert from 'node:assert/strict';
import { ipNumber } from '@flotilla/base';
import type { policyRuleset } from '@flotilla/proxy';
import type { Packet } from './policy-model.ts';

/**
 * Matches one condition of an nftables rule, such as `ip saddr != @set`, `tcp dport 80-90` or
 * `ip daddr . tcp dport @set`.
 */
const matchPattern = /((?:ip6? [sd]addr|\w+ dport)(?: \. \w+ dport)?) (!= )?(\S+) /guy;

/** Returns a function that decides whether a node with the given rules lets a packet pass. */
export function interpretRules(parts: ReturnType<typeof policyRuleset>): (packet: Packet) => boolean {
  const chains = new Map(parts.flatMap((part) => [...part.chains]));
  const sets = new Map<string, string[]>(parts.flatMap((part) => [...part.sets.keys()].map((name) => [name, []])));
  for (const [name, element] of parts.flatMap(({ elements }) => elements))
    sets
      .set(name, sets.get(name) ?? [])
      .get(name)
      ?.push(element);
  const numbers = new Map<string, bigint>();
  const toNumber = (text: string): bigint => {
    const number = numbers.get(text) ?? ipNumber(text) ?? BigInt(text);
    numbers.set(text, number);
    return number;
  };

  return ({ from, to, family, protocol, port }) => {
    const fields = new Map([
      ['saddr', from.addresses[family]],
      ['daddr', to.addresses[family]],
      [`${protocol.toLowerCase()} dport`, String(port)],
    ]);
    const isWithin = (value: string, range = ''): boolean => {
      const [first = '', last = first] = range.split('-');
      return toNumber(first) <= toNumber(value) && toNumber(value) <= toNumber(last);
    };
    const matches = (key: string, operand: string): boolean => {
      const values = key.split(' . ').map((field) => fields.get(field.replace(/^ip6? /u, '')));
      const elements = operand.startsWith('@') ? (sets.get(operand.slice(1)) ?? []) : [operand];
      return elements.some((element) =>
        values.every((value, i) => value !== undefined && isWithin(value, element.split(' . ')[i])),
      );
    };
    const accepts = (chain: string): boolean => {
      for (const rule of chains.get(chain) ?? assert.fail(`there is no chain ${chain}`)) {
        const found = [...rule.matchAll(matchPattern)];
        if (!found.every(([, key = '', negation, operand = '']) => matches(key, operand) === (negation === undefined)))
          continue;
        const [verdict, target = ''] = rule.slice(found.map(([text]) => text).join('').length).split(' ');
        if (verdict === 'return') return false;
        assert(verdict === 'accept' || verdict === 'jump', `the interpreter does not know the rule "${rule}"`);
        if (verdict === 'accept' || accepts(target)) return true;
      }
      return false;
    };
    return (
      (!matches('saddr', '@isolated-egress') || accepts('allowed-egress')) &&
      (!matches('daddr', '@isolated-ingress') || accepts('allowed-ingress'))
    );
  };
}
