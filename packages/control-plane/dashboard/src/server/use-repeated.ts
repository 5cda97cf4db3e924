/**
 * A hook for data that the dashboard fetches repeatedly while a component shows it. Components that request the same
 * API path share one fetch loop.
 */
import { useLayoutEffect, useState } from 'preact/hooks';
import { Rejection, describeRequestError } from './request.ts';

export interface Reading<T> {
  /**
   * The latest value, or undefined until the first read succeeds. The value is kept while the API server is
   * unreachable.
   */
  readonly value: T | undefined;
  /** The error message of the last read, if it failed. It explains why the value is missing or stale. */
  readonly problem: string | undefined;
  /** Set if the last read failed because the user lacks the permission. */
  readonly isForbidden?: true;
}

export interface Reader<T> {
  /** The delay between the end of one `read` and the start of the next, in milliseconds. */
  readonly pauseMs: number;
  /** Fetches the data at `path` and passes it to `show`. A streaming reader may call `show` many times. */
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

/**
 * Retry delay after a 403 response, in milliseconds. It is long because permissions rarely change, and each rejected
 * request adds a line to the audit log.
 */
const forbiddenPauseMs = 30_000;
/**
 * How long an API path keeps being read after the last component that uses it unmounts, in milliseconds, so that the
 * next page can reuse the data.
 */
const lingerMs = 500;
const unread = { value: undefined, problem: undefined };
const sources = new Map<string, Source>();

/**
 * A hook that reads a path repeatedly and returns the latest result. A given path must always be used with the same
 * reader.
 * @param path the API path, or undefined to read nothing
 */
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
  const show = (value: unknown, problem?: string, isForbidden = false): void => {
    if (value === source.reading.value && problem === source.reading.problem) return;
    source.reading = { value, problem, ...(isForbidden && { isForbidden }) };
    for (const listener of source.listeners) listener(source.reading);
  };
  const repeat = async (): Promise<void> => {
    if (signal.aborted) return;
    let { pauseMs } = reader;
    try {
      await reader.read(path, { show, signal, previous: source.reading.value });
    } catch (error) {
      const isForbidden = error instanceof Rejection && error.code === 403;
      show(source.reading.value, describeRequestError(error), isForbidden);
      pauseMs = isForbidden ? forbiddenPauseMs : Math.min(pauseMs, forbiddenPauseMs);
    }
    setTimeout(() => void repeat(), pauseMs);
  };
  sources.set(path, source);
  void repeat();
  return source;
}
