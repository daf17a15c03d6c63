"""Every holder stops its work before its successor starts."""
