// Applying the edits of a form to values that another administrator may have changed since it was opened. Pure.

/** Returns the list `after` in its order, without what others have removed from `before`, and with what they have added. */
export const withEdit = (current: string[], before: string[], after: string[]) => [
  ...new Set([
    ...after.filter((item) => current.includes(item) || !before.includes(item)),
    ...current.filter((item) => !before.includes(item)),
  ]),
];

/** Returns the properties whose fields the user has changed. */
export const onlyEdited = <T extends object>(all: T, edited: Set<string>) =>
  Object.fromEntries(Object.entries(all).filter(([name]) => edited.has(name))) as Partial<T>;
