/** Data that the page reads again and again, for as long as a component shows it. Components that show the same data share one reader. */
import { useLayoutEffect, useState } from 'preact/hooks';
import { Rejection, describeRequestError } from './request.ts';

export interface Reading<T> {
  /** The newest value; undefined before the first one. It stays while the server can't be reached. */
  readonly value: T | undefined;
  /** Why the value is missing or old. */
  readonly problem: string | undefined;
}

export interface Reader<T> {
  /** The time between the end of one `read` and the next. */
  readonly pauseMs: number;
  /** Calls `show` once or many times. */
  read(
    path: string,
    context: { show(value: T): void; readonly signal: AbortSignal; readonly previous: T | undefined },
  ): Promise<void>;
}

interface Source {
  reading: Reading<unknown>;
  readonly listeners: Set<(reading: Reading<unknown>) => void>;
  readonly controller: AbortController;
}

/** Rights change seldom, and each rejection is a line of the audit log. */
const forbiddenPauseMs = 30_000;
/** Long enough for the next page to take over a source. */
const lingerMs = 500;
const unread = { value: undefined, problem: undefined };
const sources = new Map<string, Source>();

/** @param path undefined to read nothing. A path must always have the same reader. */
export function useRepeated<T>(path: string | undefined, reader: Reader<T>): Reading<T> {
  const [, redraw] = useState<Reading<unknown>>();
  useLayoutEffect(() => {
    if (path === undefined) return undefined;
    const source = sources.get(path) ?? start(path, reader);
    source.listeners.add(redraw);
    return () => {
      source.listeners.delete(redraw);
      setTimeout(() => {
        if (source.listeners.size > 0 || sources.get(path) !== source) return;
        source.controller.abort();
        sources.delete(path);
      }, lingerMs);
    };
  }, [path, reader]);
  return (sources.get(path ?? '')?.reading ?? unread) as Reading<T>;
}

function start(path: string, reader: Reader<unknown>): Source {
  const source: Source = { reading: unread, listeners: new Set(), controller: new AbortController() };
  const { signal } = source.controller;
  const show = (value: unknown, problem?: string): void => {
    if (value === source.reading.value && problem === source.reading.problem) return;
    source.reading = { value, problem };
    for (const listener of source.listeners) listener(source.reading);
  };
  const repeat = async (): Promise<void> => {
    if (signal.aborted) return;
    let { pauseMs } = reader;
    try {
      await reader.read(path, { show, signal, previous: source.reading.value });
    } catch (error) {
      show(source.reading.value, describeRequestError(error));
      if (error instanceof Rejection && error.code === 403) pauseMs = forbiddenPauseMs;
    }
    setTimeout(() => void repeat(), pauseMs);
  };
  sources.set(path, source);
  void repeat();
  return source;
}
