/**
 * Builds the `Warning` headers of a response. Clients reject a response whose headers are too long, so warnings are
 * limited as in Kubernetes: if their total length exceeds the limit, each is truncated, and those that still do not fit
 * are dropped.
 */
import type { Headers } from './exchange.ts';

const totalMaxLength = 4_096;
const cutLength = 256;

/** Returns the `Warning` headers for a list of warnings, without duplicates. */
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
