/**
 * Waits until all promises have settled, and returns their results. @throws the first failure in the list, after all
 * have settled
 */
export async function allEnded<T extends readonly unknown[] | []>(
  begun: T,
): Promise<{ -readonly [P in keyof T]: Awaited<T[P]> }> {
  await Promise.allSettled(begun);
  return await Promise.all(begun);
}
