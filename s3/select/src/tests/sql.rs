//! Tests of the SQL language. Each line of a table is `SQL => result`, where the result may be an error code.

use super::engine::{InMemory, csv, outcome, request};
use crate::limits::{DEPTH_MAX, EXPRESSION_BYTES_MAX};
use crate::options::Format;

const RECORD: &str =
    r#"{"n": 7, "Größe": "XL", "none": null, "a": 1, "A": 2, "list": [{"_id": 1, "v": [2, 3]}, {"_id": 4}]}"#;

fn check(table: &str, compute: impl Fn(&str) -> String) {
    for line in table.lines() {
        let (sql, expected) = line.split_once(" =>").unwrap();
        assert_eq!(compute(sql), expected.trim(), "{sql}");
    }
}

fn json(sql: &str, object: &str) -> String {
    outcome(&request(sql, Format::JsonDocument), object)
}

/// Evaluates comma-separated expressions and returns their values.
fn values(expressions: &str) -> String {
    let result = json(&format!("SELECT [{expressions}] v FROM S3Object s"), RECORD);
    result
        .trim_start_matches("{\"v\":[")
        .trim_end_matches("]}")
        .to_owned()
}

#[test]
fn arithmetic_is_exact_and_never_wraps() {
    let table = r#"1 + 2 * 3, (1 + 2) * 3, 10 - 3 - 2, -n / 2, -7 % 4, 2 * -n + 1 => 7,9,5,-3,-3,-13
        0.1 + 0.2, 1.50 * 2, 1.0 / 8, 100 / 0.5, 5.5 % 2, -.05, 1e3 + 1, 0.0 / 3 => 0.3,3.00,0.125,200,1.5,-0.05,1001.0,0.0
        2.0 / 3 => 0.66666666666666666666666666666666666667
        99999999999999999999999999999999999999 + 0.5 => 100000000000000000000000000000000000000
        9007199254740993 > 9007199254740992.0, 1 = 1.0, 0.5 = 5e-1, none + 1 => true,true,true,null
        9223372036854775807 + 1 => IntegerOverflow
        1 / 0.0 => EvaluatorInvalidArguments
        list + 1 => IncorrectSqlFunctionArgumentType
        CAST(' 12 ' AS INT), CAST(-1.9 AS INTEGER), CAST('1e2' AS INT), CAST(TRUE AS INT) => 12,-1,100,1
        CAST(n AS FLOAT), CAST('1.10' AS DECIMAL(5, 1)), CAST(n AS STRING), CAST('True' AS BOOL) => 7.0,1.10,"7",true
        CAST('' AS INT) => CastFailed
        CAST(1e30 AS INT) => CastFailed"#;
    check(table, values);
}

#[test]
fn logic_is_three_valued() {
    let table = r#"NULL AND FALSE, NULL AND TRUE, NULL OR TRUE, FALSE OR NULL, NOT NULL => false,null,true,null,null
        TRUE OR FALSE AND FALSE, NOT n = 7 OR n = 7, FALSE AND 1 / 0 = 1 => true,true,false
        none IS NULL, none IS MISSING, gone IS NULL, gone IS MISSING, n IS NOT NULL => true,false,true,true,true
        n BETWEEN 7 AND 8 AND TRUE, n NOT BETWEEN 1 AND 6, n <> 7, n != 8, 'a' < 'b' => true,true,false,true,true
        n IN (1, 3 + 4), n IN [1], n NOT IN (1, NULL), 4 IN list[*]._id, n = '7' => true,false,null,true,false
        CASE n WHEN 1 THEN 'a' WHEN 7 THEN 'b' END, CASE WHEN none THEN 1 ELSE 2 END, CASE 1 WHEN 2 THEN 3 END => "b",2,null
        COALESCE(MISSING, NULL, 3), COALESCE(MISSING), NULLIF(1.0, 1), NULLIF(1, '1'), NULLIF([1], [1]) => 3,null,null,1,null"#;
    check(table, values);
}

#[test]
fn string_functions_count_characters_not_bytes() {
    let table = r#"CHAR_LENGTH('größe'), UPPER('ä'), LOWER(gRÖße), 'it''s ' || n, UPPER(none) => 5,"Ä","xl","it's 7",null
        SUBSTRING('äöüxy', 2), SUBSTRING('äöüxy' FROM 0 FOR 3), SUBSTRING('ab', -4, 2), SUBSTRING('ab', 9) => "öüxy","äö","",""
        TRIM(' a '), TRIM(LEADING FROM ' a '), TRIM(TRAILING 'x' FROM 'xax'), TRIM(BOTH '12' FROM '21a12') => "a","a ","xa","a"
        'äbc' LIKE '_b%', 'abab' LIKE '%ab', 'aba' LIKE '%ab', '' LIKE '%%', 'a' NOT LIKE 'A' => true,true,false,true,true
        '5%' LIKE '_\%' ESCAPE '\', '55' LIKE '_!%' ESCAPE '!', none LIKE '%' => true,false,null
        'a' LIKE '!a' ESCAPE '!' => EvaluatorLikePatternInvalidEscapeSequence
        n LIKE '7' => LikeInvalidInputs"#;
    check(table, values);
}

#[test]
fn timestamps_keep_their_offset_and_precision() {
    let table = r#"UTCNOW(), TO_TIMESTAMP('2007T') => "2017-10-13T16:02:11.123Z","2007T"
        CAST('2024-02-03 04:05:06.70-0830' AS TIMESTAMP) => "2024-02-03T04:05:06.70-08:30"
        DATE_ADD(month, 13, `2010T`), DATE_ADD(month, -1, `2024-03-31`) => "2011-02T","2024-02-29"
        DATE_ADD(hour, 25, `2017T`) => "2017-01-02T01:00Z"
        DATE_DIFF(month, `2011T`, `2010T`), DATE_DIFF(year, `2000-06-02`, `2010-06-01`) => -12,9
        DATE_DIFF(day, `2010-01-01T23:00`, `2010-01-02T01:00`), DATE_DIFF(month, `2010-03-01`, `2010-01-02`) => 0,-1
        EXTRACT(HOUR FROM `2017-01-02T03:04+07:08`), EXTRACT(TIMEZONE_MINUTE FROM '2017-01-02T03:04-07:08') => 3,-8
        `2020-01-01T01:00+01:00` = `2020T`, '2020-05-01' > `2020T` => true,true
        TO_STRING(`1969-07-20T20:18Z`, 'MMMM d, yy h:m a X x') => "July 20, 69 8:18 PM Z +00"
        TO_STRING(`1969-07-20T20:18:01.25+08:00`, 'y-MM-dd''T''H:m:ss.SSSXXXX') => "1969-07-20T20:18:01.250+0800"
        TO_STRING(`2020T`, 'Q') => EvaluatorInvalidTimestampFormatPattern
        DATE_ADD(day, 9223372036854775807, `2020T`) => EvaluatorInvalidArguments
        TO_TIMESTAMP('2023-02-29') => CastFailed
        TO_TIMESTAMP('01/02/2024') => CastFailed"#;
    check(table, values);
}

#[test]
fn paths_select_values_and_records() {
    let table = r#"SELECT s.list[0].v[1], s['list'][1]._id, s.gone.x, s."A", none FROM S3Object s => {"_1":3,"_id":4,"A":2,"none":null}
        select _1.n as "from", S3Object.n from s3object[*]; -- both => {"from":7,"n":7}
        SELECT s.list[1].*, s.list[*].v[*] /* all */ v FROM S3Object AS s => {"_id":4,"v":[2,3]}
        SELECT v FROM S3Object[*].list[*].v => {"v":[2,3]}{}
        SELECT v FROM S3Object[*].list[*].v WHERE v IS NOT MISSING => {"v":[2,3]}
        SELECT COUNT(*), SUM(_1) FROM S3Object[*].list[*].v[*] => {"_1":2,"_2":5}
        SELECT * FROM S3Object[*].list[0].* => {"_1":1}{"_1":[2,3]}
        SELECT _id FROM S3Object[*].list[*] LIMIT 1 => {"_id":1}
        SELECT * FROM S3Object[*].gone[*] => {}
        SELECT s.a FROM S3Object s => AmbiguousFieldName
        SELECT * FROM S3Object[*].a => AmbiguousFieldName
        SELECT * FROM S3Object.list => InvalidKeyPath"#;
    check(table, |sql| json(sql, RECORD));
}

#[test]
fn statements_filter_aggregate_and_report_errors() {
    let table = r#"SELECT name FROM S3Object WHERE age > 9 => {"name":"Bo"}
        SELECT s._1 FROM S3Object s WHERE s.age IS MISSING => {"_1":"Di"}
        SELECT COUNT(*) n, COUNT(age) c, SUM(age) s, AVG(age) a FROM S3Object LIMIT 1 => {"n":4,"c":3,"s":19,"a":9.5}
        SELECT MAX(age) - MIN(age), SUM(9223372036854775807) FROM S3Object => {"_1":1,"_2":36893488147419103228}
        SELECT COUNT(*), AVG(age) FROM S3Object WHERE FALSE => {"_1":0,"_2":null}
        SELECT * FROM S3Object LIMIT 0 =>
        SELECT SUM(name) FROM S3Object => CastFailed
        SELECT "name" FROM S3Object => MissingHeaders
        SELECT _0 FROM S3Object => InvalidColumnIndex
        SELECT name, COUNT(*) FROM S3Object => UnsupportedSqlStructure
        SELECT * FROM S3Object WHERE COUNT(*) > 1 => UnsupportedSqlStructure
        SELECT * FROM S3Object ORDER BY age => UnsupportedSqlOperation
        SELECT *, age FROM S3Object => ParseAsteriskIsNotAloneInSelectList
        SELECT FROM S3Object => ParseEmptySelect
        SELECT age => ParseSelectMissingFrom
        SELECT (age FROM S3Object => ParseUnexpectedToken
        SELECT * FROM S3Object WHERE => ParseExpectedExpression
        SELECT * FROM people => InvalidDataSource
        SELECT * FROM S3Object LIMIT -1 => EvaluatorNegativeLimit
        SELECT MD5(name) FROM S3Object => UnsupportedFunction
        SELECT LOWER() FROM S3Object => EvaluatorInvalidArguments
        SELECT 'open FROM S3Object => LexerInvalidLiteral
        SELECT “name” FROM S3Object => LexerInvalidChar"#;
    check(table, |sql| {
        outcome(&request(sql, csv(|_| {})), "Name,Age\nAl,9\nBo,10\nCy,\nDi\n")
    });
}

/// A test thread has the same stack size as a query thread.
#[test]
fn accepts_long_operator_chains_and_rejects_deep_nesting() {
    assert_eq!(values(&format!("0{}", "+1".repeat(45_000))), "45000");
    assert_eq!(values(&"+1".repeat(50_000)), "ExpressionTooLong");
    assert_eq!(values(&format!("{}n=7", "n=1 OR ".repeat(20_000))), "true");
    for (open, close) in [
        ("(", ")"),
        ("- ", ""),
        ("NOT ", ""),
        ("TRIM(", ")"),
        ("CASE ", " WHEN 1 THEN 1 END"),
    ] {
        let nested = |depth| values(&format!("{}none{}", open.repeat(depth), close.repeat(depth)));
        assert_eq!(nested(DEPTH_MAX - 2), "null", "{open}");
        assert_eq!(nested(10_000), "UnsupportedSqlStructure", "{open}");
    }
    assert_eq!(values(&" ".repeat(EXPRESSION_BYTES_MAX)), "ExpressionTooLong");
}

#[test]
fn limits_work_and_memory_per_record() {
    let record = format!(r#"{{"a": "{}"}}"#, "a".repeat(1_000_000));
    for (list, expected) in [
        ("a LIKE '%a%a%a%a%a%a%a%a%b'".to_owned(), r#"{"_1":false}"#),
        (format!("a LIKE '%{}b'", "a".repeat(10_000)), "ExpressionTooLong"),
        (format!("{}a", "a || ".repeat(1000)), "ExpressionTooLong"),
        (format!("[{}s]", "s, ".repeat(10_000)), "OverMaxRecordSize"),
    ] {
        assert_eq!(
            json(&format!("SELECT {list} FROM S3Object s"), &record),
            expected,
            "{list:.20}"
        );
    }
}

#[test]
fn removing_any_substring_of_statement_does_not_panic() {
    let sql = "SELECT TRIM(BOTH 'ä' FROM s.\"Größe\") AS t, -1.5e+3 % n, DATE_ADD(day, n, `2020-01-02T03:04:05.6+07:00`) \
               FROM S3Object[*] s WHERE list[0].v[*] IS NOT NULL LIMIT 1";
    assert!(json(sql, RECORD).starts_with(r#"{"t":"XL""#));
    for (end, _) in sql.char_indices() {
        for (start, _) in sql[..end].char_indices() {
            json(&[&sql[..start], &sql[end..]].concat(), RECORD);
        }
    }
}

#[test]
fn double_quoted_string_error_suggests_single_quotes() {
    for (condition, has_hint) in [(r#"city="Oslo""#, true), ("town='Oslo'", false)] {
        let query = request(&format!("SELECT * FROM S3Object WHERE {condition}"), csv(|_| ()));
        let host = InMemory {
            object: b"city\nOslo\n",
            ..InMemory::default()
        };
        let error = crate::run(&query, 0, &host).unwrap_err();
        assert_eq!(error.message.contains("single quotes"), has_hint, "{error}");
    }
}
