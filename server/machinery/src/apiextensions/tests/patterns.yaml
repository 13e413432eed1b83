# Which text expressions match in Go 1.26.
"^a\\d+$":
  good:
    - "a1"
  bad:
    - "a"
    - "a\u0663"
    - "a1\n"
"^\\w+$":
  good:
    - "abc_1"
  bad:
    - "\u00e4"
    - "a-b"
    - ""
"^\\s$":
  good:
    - " "
    - "\t"
  bad:
    - "\u00a0"
    - "\u000b"
"^[\\w-.]+$":
  good:
    - "a-b.c"
  bad:
    - "a b"
"^[\\w.-]+$":
  good:
    - "a-b.c"
  bad:
    - "a,b"
"^[^\\s]+$":
  good:
    - "ab"
  bad:
    - "a b"
"^[^\\W_]+$":
  good:
    - "ab"
  bad:
    - "a_b"
    - "\u00e4"
"^[a\\D]+$":
  good:
    - "ab"
  bad:
    - "a1"
"^[[]$":
  good:
    - "["
  bad:
    - "]"
"^[]a]$":
  good:
    - "]"
    - "a"
  bad:
    - "["
"^[^]a]$":
  good:
    - "["
  bad:
    - "]"
    - "a"
"^[a&&b]+$":
  good:
    - "a&b"
    - "a"
  bad:
    - "c"
"^[+--]$":
  good:
    - ","
    - "-"
    - "+"
  bad:
    - "."
"^[--/]$":
  good:
    - "-"
    - "."
    - "/"
  bad:
    - ","
"^[a~~b]+$":
  good:
    - "a~b"
  bad:
    - "c"
"^[a-]+$":
  good:
    - "a-a"
  bad:
    - "b"
"^[-a]+$":
  good:
    - "a-a"
  bad:
    - "b"
"^[[:alpha:]_]+$":
  good:
    - "ab_"
  bad:
    - "1"
    - ":"
"^[[:^digit:]]+$":
  good:
    - "ab_"
  bad:
    - "1"
"^\\${[a-z]+}$":
  good:
    - "${ab}"
  bad:
    - "ab"
"^a{,2}$":
  good:
    - "a{,2}"
  bad:
    - "aa"
"^a{2}$":
  good:
    - "aa"
  bad:
    - "a"
"^a{1,}$":
  good:
    - "aa"
  bad:
    - ""
"^a{1,2}b{x}$":
  good:
    - "ab{x}"
  bad:
    - "aa"
"\\Qa.b\\E+$":
  good:
    - "a.b"
    - "a.bb"
  bad:
    - "axb"
"^\\/\\-\\_\\<\\>\\\"\\:\\,\\@\\%$":
  good:
    - "/-_<>\":,@%"
  bad:
    - "x"
"^\\pL+$":
  good:
    - "\u00e4"
  bad:
    - "a1"
"^\\p{Greek}+$":
  good:
    - "\u03b1"
  bad:
    - "a"
"^\\p{^Greek}+$":
  good:
    - "a"
  bad:
    - "\u03b1"
"^\\P{^Greek}+$":
  good:
    - "\u03b1"
  bad:
    - "a"
"^[\\p{L}\\d]+$":
  good:
    - "\u00e41"
  bad:
    - "-"
"^[\\pL-]+$":
  good:
    - "\u00e4-"
  bad:
    - "1"
"^\\x41\\x{42}\\103$":
  good:
    - "ABC"
  bad:
    - "abc"
"^[\\x41-\\x43]+$":
  good:
    - "ABC"
  bad:
    - "abc"
"\\bfoo\\b":
  good:
    - "a foo b"
    - "\u00e4foo"
    - "foo"
  bad:
    - "foob"
"o\\Bo":
  good:
    - "foo"
  bad:
    - "o o"
"(?i)^abc$":
  good:
    - "ABC"
  bad:
    - "abd"
"(?i)^k$":
  good:
    - "\u212a"
    - "K"
"(?i)^\\w$":
  good:
    - "\u212a"
    - "K"
    - "\u017f"
"^.$":
  good:
    - "a"
    - "\u00e4"
  bad:
    - "\n"
"(?s)^.$":
  good:
    - "\n"
    - "a"
"(?m)^b$":
  good:
    - "a\nb"
  bad:
    - "ab"
"^(?P<x>a)(?:b)$":
  good:
    - "ab"
  bad:
    - "a"
"^$":
  good:
    - ""
  bad:
    - "\n"
"^a|b$":
  good:
    - "ax"
    - "xb"
  bad:
    - "x"
"^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$":
  good:
    - "a.b-c"
  bad:
    - "A"
    - "a."
    - ""
"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$":
  good:
    - "100Mi"
    - "1e3"
    - "-.5"
  bad:
    - "x"
"^((25[0-5]|(2[0-4]|1{0,1}[0-9]){0,1}[0-9])\\.){3}$":
  good:
    - "1.2.3."
  bad:
    - "a"
"[\\]\\[]":
  good:
    - "]"
    - "["
  bad:
    - "a"
"^[!-~]+$":
  good:
    - "a~!"
  bad:
    - "\u00e4"
    - " "
"^[\\t -~]+$":
  good:
    - "a b"
  bad:
    - "\n"
"^[^\\x00-\\x1f]+$":
  good:
    - "a b"
  bad:
    - "\n"
"^[a-z\\d-]+$":
  good:
    - "a-1"
  bad:
    - "."
"^a}b]$":
  good:
    - "a}b]"
  bad:
    - "a"
"^\\.*#$":
  good:
    - ".#"
    - "#"
  bad:
    - "a"
