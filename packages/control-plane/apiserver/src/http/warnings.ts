/**
 * `Warning` headers. Clients reject an answer whose head is too long, so warnings are bounded as in Kubernetes: beyond a total length
 * each is cut, and those that then still don't fit are left out.
 */
import type { Headers } from './exchange.ts';

const totalMaxLength = 4_096;
const cutLength = 256;

/** Each text once. */
export function warningHeaders(warnings: readonly string[]): Headers {
  const texts = bounded([...new Set(warnings)]);
  if (texts.length === 0) return {};
  return {
    warning: texts.map((text) => `299 - "${text.replaceAll(/["\\]/g, '\\$&').replaceAll(/[^\x20-\x7e]/g, '?')}"`),
  };
}

function bounded(texts: readonly string[]): readonly string[] {
  if (lengthOf(texts) <= totalMaxLength) return texts;
  const cut = texts.map((text) => text.slice(0, cutLength));
  let length = 0;
  return cut.filter((text) => (length += text.length) <= totalMaxLength);
}

function lengthOf(texts: readonly string[]): number {
  return texts.reduce((sum, text) => sum + text.length, 0);
}
