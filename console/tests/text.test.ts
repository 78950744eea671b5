// Tests the parsing and formatting of responses, units and policies. These tests need no browser.

import assert from "node:assert/strict";
import { test } from "node:test";
import { errorOf, parseJson } from "../src/api/http.ts";
import { escapeXml, parseXml, textOf } from "../src/api/xml.ts";
import { contentTypeOf } from "../src/buckets/upload/content-type.ts";
import { withEndpoint } from "../src/cluster/command.ts";
import { exactBytes, formatBytes, formatDuration, parseBytes } from "../src/format.ts";
import { checkPolicy } from "../src/policy/check.ts";
import { templates } from "../src/policy/templates.ts";
import { formatPrice, parsePrice, withDecimalPrices } from "../src/price.ts";

test("large integers stay exact, and all other JSON is parsed normally", () => {
  assert.deepEqual(
    parseJson('[9223372041149743105, 9007199254740991, 0.50000000000000000001, "\\" 9223372041149743105"]'),
    ["9223372041149743105", 9007199254740991, 0.5, '" 9223372041149743105'],
  );
});

test("any key survives a round trip through XML", () => {
  for (const key of [" a\r\n\tb ", "\u0001\uffff", "<?character 65?>&#x41;]]>'\"", "🍷"]) {
    assert.equal(textOf(parseXml(`<Key>${escapeXml(key)}</Key>`)), key);
  }
  assert.equal(textOf(parseXml("<Key>&#x1F;&amp;#x1;</Key>")), "\u001f&#x1;");
});

test("errors of each API are parsed, and a proxy's error page is not shown", () => {
  const xml = "<Error><Code>C</Code><Message>m</Message></Error>";
  for (const body of ['{"code":"C","message":"m"}', xml, `<ErrorResponse>${xml}</ErrorResponse>`]) {
    const { code, message } = errorOf(400, body);
    assert.deepEqual([code, message], ["C", "m"]);
  }
  for (const body of ["", "{", "<html><hr>Bad Gateway</html>"])
    assert.match(errorOf(502, body).message, /status 502/);
});

test("units are formatted for display, and parsed as on the command line", () => {
  assert.deepEqual([0, 1023, 1536, 2 ** 20 - 1].map(formatBytes), ["0 B", "1023 B", "1.5 KiB", "1 MiB"]);
  assert.deepEqual([0.44, 59_999, 3_900_000].map(formatDuration), ["0.4 ms", "59 s", "1 h 5 min"]);
  assert.deepEqual(["7 B", " 1.5 kib ", "2K", "2KB"].map(parseBytes), [7, 1536, 2048, 2000]);
  for (const bytes of [0, 1025, 3 * 2 ** 40]) assert.equal(parseBytes(exactBytes(bytes)), bytes);
  for (const text of ["", "200", "1.5 ", "-1", "1,5 GiB", "9 PiB"]) assert.throws(() => parseBytes(text));
});

test("mistakes and risks in a policy are reported", () => {
  const good = {
    Effect: "Allow",
    Principal: { AWS: "000000000001" },
    Action: "s3:GetObject",
    Resource: "arn:aws:s3:::b/*",
  };
  const check = (change: object, expected: RegExp) => {
    const findings = checkPolicy(JSON.stringify({ Statement: { ...good, ...change } }), "b");
    assert.match(findings.map(({ message }) => message).join("\n"), expected);
  };
  check({}, /^$/);
  check({ Effect: "allow" }, /Effect must be/);
  check({ Conditions: {} }, /“Conditions” is not one of/);
  check({ Principal: undefined }, /either Principal or/);
  check({ Action: [null] }, /not a valid action/);
  check({ Action: "s3:ListBucket" }, /applies to a bucket/);
  check({ Resource: "arn:aws:s3:::b" }, /applies to objects/);
  check({ Resource: "arn:aws:s3:::c/*" }, /outside this bucket/);
  check({ Principal: "*" }, /Anyone can read/);
  check({ Principal: { AWS: ["*"] }, Action: "s3:*" }, /Anyone can make changes/);
  for (const text of ["{", "null", "[]", "{}", '{"Statement":[null]}'])
    assert.equal(checkPolicy(text)[0]?.tone, "bad");
});

test("no template has a mistake", () => {
  for (const bucket of ["b", undefined]) {
    const findings = [...templates({ bucket, name: "n" }).values()].flatMap((text) =>
      checkPolicy(text, bucket),
    );
    assert.deepEqual(
      findings.filter(({ tone }) => tone === "bad"),
      [],
    );
  }
});

test("only text that is entirely valid UTF-8 gets the UTF-8 charset", async () => {
  const long = "€".repeat(1_000_000);
  const typeOf = (type: string, ...parts: BlobPart[]) => contentTypeOf(new Blob(parts, { type }));
  assert.equal(await typeOf("text/csv", long), "text/csv; charset=utf-8");
  assert.equal(await typeOf("text/csv", long, Uint8Array.of(0xe9)), "text/csv");
  assert.equal(await typeOf("text/csv", "a\0b\0"), "text/csv");
  assert.equal(await typeOf("", "a"), "application/octet-stream");
});

test("a command includes the endpoint unless it is the default", () => {
  assert.equal(withEndpoint("c", "http://127.0.0.1:9001"), "c");
  assert.equal(withEndpoint("c", "http://[::1]:9001"), "c --endpoint 'http://[::1]:9001'");
});

test("prices convert exactly between millionths and decimal amounts", () => {
  for (const [millionths, amount] of [
    [0, "0.00"],
    [1, "0.000001"],
    [15_700, "0.0157"],
    [10_000_000, "10.00"],
  ] as const)
    assert.deepEqual([formatPrice(millionths), parsePrice(amount)], [amount, millionths]);
  assert.deepEqual([" ", "5", ".5"].map(parsePrice), [undefined, 5_000_000, 500_000]);
  for (const text of ["0.0000001", "-1", "1,5", "1e3", ".", "9999999999"])
    assert.throws(() => parsePrice(text));
  assert.equal(
    withDecimalPrices("price 14000, above the class limit of 12000; 80 ms, above the class limit of 75 ms"),
    "price 0.014, above the class limit of 0.012; 80 ms, above the class limit of 75 ms",
  );
});
