/**
 * Maps key intervals to values, and finds those that contain a key in logarithmic time. It is a treap that is ordered by
 * the intervals, and each node knows the greatest end in its subtree. Keys are Latin-1 strings with one character per
 * byte, so string order equals byte order.
 */
import { bytesToText } from '../encoding/bytes.ts';
import type { Interval } from './interval.ts';

export interface TextInterval {
  readonly start: string;
  /** The exclusive end. */
  readonly end: string;
}

interface Node<T> extends TextInterval {
  readonly value: T;
  readonly priority: number;
  maxEnd: string;
  left: Node<T> | undefined;
  right: Node<T> | undefined;
}

/** Comes after every Latin-1 string. */
const noEnd = '\u0100';

export function toTextInterval({ start, end }: Interval): TextInterval {
  return { start: bytesToText(start), end: end ? bytesToText(end) : noEnd };
}

export class IntervalTree<T> {
  #root: Node<T> | undefined;
  /** The state of a xorshift generator. Priorities must look random, but be the same in every run. */
  #priority = 1;

  get isEmpty(): boolean {
    return this.#root === undefined;
  }

  get(interval: TextInterval): T | undefined {
    for (let node = this.#root; node;) {
      const order = compare(interval, node);
      if (order === 0) return node.value;
      node = order < 0 ? node.left : node.right;
    }
    return undefined;
  }

  add({ start, end }: TextInterval, value: T): void {
    this.#priority ^= this.#priority << 13;
    this.#priority ^= this.#priority >>> 17;
    this.#priority ^= this.#priority << 5;
    const node = { start, end, value, priority: this.#priority, maxEnd: end, left: undefined, right: undefined };
    const [before, after] = split(this.#root, node);
    this.#root = merge(merge(before, node), after);
  }

  delete(interval: TextInterval): void {
    this.#root = without(this.#root, interval);
  }

  /** Returns true if any interval contains the key. */
  covers(key: string): boolean {
    for (let node = this.#root; node;) {
      if (node.start <= key && key < node.end) return true;
      node = node.left && key < node.left.maxEnd ? node.left : node.right;
    }
    return false;
  }

  /** Returns the values of all intervals that contain the key. */
  find(key: string): T[] {
    const found: T[] = [];
    collect(this.#root, key, found);
    return found;
  }
}

function collect<T>(root: Node<T> | undefined, key: string, found: T[]): void {
  for (let node = root; node && key < node.maxEnd; node = node.right) {
    collect(node.left, key, found);
    if (key < node.start) return;
    if (key < node.end) found.push(node.value);
  }
}

function compare(a: TextInterval, b: TextInterval): number {
  if (a.start !== b.start) return a.start < b.start ? -1 : 1;
  return a.end === b.end ? 0 : a.end < b.end ? -1 : 1;
}

/** Splits a tree into the nodes before an interval, and the others. */
function split<T>(node: Node<T> | undefined, at: TextInterval): [Node<T> | undefined, Node<T> | undefined] {
  if (!node) return [undefined, undefined];
  if (compare(node, at) < 0) {
    const [before, after] = split(node.right, at);
    return [link(node, node.left, before), after];
  }
  const [before, after] = split(node.left, at);
  return [before, link(node, after, node.right)];
}

/** Joins two trees. No node of `a` may come after a node of `b`. */
function merge<T>(a: Node<T> | undefined, b: Node<T> | undefined): Node<T> | undefined {
  if (!a || !b) return a ?? b;
  return a.priority > b.priority ? link(a, a.left, merge(a.right, b)) : link(b, merge(a, b.left), b.right);
}

function without<T>(node: Node<T> | undefined, interval: TextInterval): Node<T> | undefined {
  if (!node) return undefined;
  const order = compare(interval, node);
  if (order === 0) return merge(node.left, node.right);
  if (order < 0) return link(node, without(node.left, interval), node.right);
  return link(node, node.left, without(node.right, interval));
}

function link<T>(node: Node<T>, left: Node<T> | undefined, right: Node<T> | undefined): Node<T> {
  node.left = left;
  node.right = right;
  node.maxEnd = left && left.maxEnd > node.end ? left.maxEnd : node.end;
  if (right && right.maxEnd > node.maxEnd) node.maxEnd = right.maxEnd;
  return node;
}
