"""The lifecycle test uses each kind of record that the source can store."""

from lifecycle import records


def test_each_kind_of_record_has_a_use():
    unused = records.in_source() - records.known()
    assert not unused, f"add a use of {unused} to a file lifecycle/uses_*.py"


def test_uses_and_excuses_name_only_kinds_that_exist():
    assert records.known() <= records.in_source()


def test_no_used_kind_is_excused():
    assert not records.used() & set().union(*records.EXCUSED.values())
