//! Headers that are found, and those that are refused.

use std::fs;

use super::{RequiredFields, SourceFile, TableLayout, find};

fn read(content: &str, all_columns: bool) -> anyhow::Result<TableLayout> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("table.csv");
    fs::write(&path, content).unwrap();
    let names = vec!["sku", "quantity"];
    let required = RequiredFields { names, all_columns };
    find(&SourceFile::new(path, None)?, &required)
}

#[test]
fn separators_and_titles_are_detected_and_reported() {
    for (content, separator, line, notes) in [
        ("sku,quantity\n", ',', 1, 0),
        ("sku;quantity\nA;1,5\n", ';', 1, 1),
        ("sku\tquantity\n", '\t', 1, 1),
        ("Stock report,\n,\nsku,quantity\n", ',', 3, 1),
        ("sep=;\nsku;quantity\n", ';', 2, 1),
        ("SKU,Quantity\nsku;name;quantity\n", ';', 2, 2),
        ("SKU,QUANTITY\nSku,Name,quantity\n", ',', 2, 2),
        ("Stock\n\nsku|name|quantity\n", '|', 3, 2),
    ] {
        let found = read(content, true).unwrap();
        let result = (found.separator, found.line, found.notes.len());
        assert_eq!(result, (separator, line, notes), "{content}");
    }
    assert_eq!(read("", true).unwrap().header.len(), 0);
}

#[test]
fn a_missing_field_is_reported_with_the_existing_ones() {
    let error = read("Item ;Quantity\nA;1\n", true).unwrap_err().to_string();
    let expected = "table.csv:1: there is no field sku; the fields are \"Item\", \"Quantity\"";
    assert!(error.contains(expected), "{error}");
    assert!(error.contains("nothing was imported"), "{error}");
}

#[test]
fn a_duplicate_column_name_is_refused_if_the_column_is_imported() {
    let content = "sku,quantity,phone,phone,,\n";
    let error = read(content, true).unwrap_err().to_string();
    assert!(
        error.contains("columns 3 and 4 are both called \"phone\""),
        "{error}"
    );
    assert!(read(content, false).is_ok());
    assert!(read("sku,quantity,sku\n", false).is_err());
}
