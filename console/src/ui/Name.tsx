// Renders untrusted names so that they cannot hide characters or reorder the surrounding text.

// Excludes joiners, which Persian, Indic scripts and emoji need.
const INVISIBLE = /([\p{Cc}\p{Bidi_Control}\u00ad\u200b\u2028\u2029\u2060\ufeff])/u;

export function Name({ value }: { value: string }) {
  return (
    <bdi class="name">
      {value.split(INVISIBLE).map((part, index) =>
        index % 2 ? (
          <span key={index} class="control">
            {codePoint(part)}
          </span>
        ) : (
          part
        ),
      )}
    </bdi>
  );
}

/** The plain-text equivalent of `Name`, for labels and titles. */
export function visibleName(value: string): string {
  return value.replace(new RegExp(INVISIBLE, "gu"), (character) => `[${codePoint(character)}]`);
}

function codePoint(character: string): string {
  return `U+${character.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0")}`;
}
